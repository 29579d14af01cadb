// Package overlay lets tests build a program from changed sources without touching the originals,
// through the go command's flag -overlay.
package overlay

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
)

// Files maps the absolute paths of changed and added files to their contents.
type Files map[string]string

// Write stores the files in dir, which must be absolute, and returns the argument for -overlay.
func (f Files) Write(dir string) (string, error) {
	sources := filepath.Join(dir, "overlay")
	if err := os.MkdirAll(sources, 0o755); err != nil {
		return "", err
	}
	replace := make(map[string]string)
	for i, original := range slices.Sorted(maps.Keys(f)) {
		// The suffix keeps the go command from treating the copies as a package.
		replace[original] = filepath.Join(sources, fmt.Sprintf("%d.%s.txt", i, filepath.Base(original)))
		if err := os.WriteFile(replace[original], []byte(f[original]), 0o644); err != nil {
			return "", err
		}
	}
	list, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		return "", err
	}
	name := filepath.Join(dir, "overlay.json")
	return name, os.WriteFile(name, list, 0o644)
}
