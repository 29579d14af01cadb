package config

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pelletier/go-toml/v2"

	"github.com/manykv/manykv/internal/textfile"
)

// File is a parsed configuration file.
type File struct {
	path   string
	values map[string]any // by setting
	lines  map[string]int // by setting
}

// Read parses a file without interpreting its settings.
func Read(path string) (*File, error) {
	text, err := textfile.Read(path)
	if err != nil {
		return nil, fmt.Errorf("configuration: %w", err)
	}
	f := &File{path: path, lines: make(map[string]int)}
	if err := Decode(path, text, &f.values); err != nil {
		return nil, err
	}
	// The decoder reports lines only for unknown settings, so decode into an empty struct, which
	// knows none.
	unplaced, _ := errors.AsType[*toml.StrictMissingError](toml.NewDecoder(bytes.NewReader(text)).DisallowUnknownFields().Decode(&struct{}{}))
	if unplaced != nil {
		for i := range unplaced.Errors {
			name := unplaced.Errors[i].Key()[0]
			if row, _ := unplaced.Errors[i].Position(); f.lines[name] == 0 {
				f.lines[name] = row
			}
		}
	}
	return f, nil
}

// Has reports whether the file has a setting.
func (f *File) Has(setting string) bool {
	_, ok := f.values[setting]
	return ok
}

// Where returns the file and line of a setting, for an error about its value.
func (f *File) Where(setting string) string {
	if line := f.lines[setting]; line > 0 {
		return fmt.Sprintf("%s, line %d", f.path, line)
	}
	return f.path
}

// Into sets the struct fields that have the tag toml; see Set. Settings without a field are an
// error. Relative paths are relative to the file's directory.
func (f *File) Into(settings any) error {
	fields := fieldsOf(settings)
	for _, name := range f.inOrder() {
		i := slices.IndexFunc(fields, func(known field) bool { return known.name == name })
		if i < 0 {
			i = slices.IndexFunc(fields, func(known field) bool { return strings.EqualFold(known.name, name) })
		}
		if i < 0 {
			return fmt.Errorf("%s: unknown setting %q%s", f.Where(name), name, meant(fields, name))
		}
		if err := fields[i].assign(f.values[name]); err != nil {
			return fmt.Errorf("%s: %w", f.Where(name), err)
		}
		if path, ok := fields[i].to.(*string); ok && IsPath(fields[i].name) && *path != "" && !filepath.IsAbs(*path) {
			*path = filepath.Join(filepath.Dir(f.path), *path)
		}
	}
	return nil
}

// inOrder returns the settings in the order of the file, so that the first mistake is reported.
func (f *File) inOrder() []string {
	return slices.SortedFunc(maps.Keys(f.values), func(a, b string) int { return f.lines[a] - f.lines[b] })
}

// meant suggests a known setting in place of an unknown one.
func meant(fields []field, name string) string {
	plain := func(name string) string { return strings.NewReplacer("-", "", "_", "").Replace(strings.ToLower(name)) }
	for _, known := range fields {
		if plain(known.name) == plain(name) {
			return ", did you mean " + known.name
		}
	}
	return ""
}
