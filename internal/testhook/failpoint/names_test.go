package failpoint

import (
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// Names lists the points that the code has.
func TestNames(t *testing.T) {
	point := regexp.MustCompile(`"(?:raftlog|fsm|cluster)\.[a-z]+\.[a-z]+"`)
	found := make(map[string]bool)
	for _, dir := range []string{"raftlog", "fsm", "cluster"} {
		err := filepath.WalkDir(filepath.Join("..", "..", "..", dir), func(file string, _ os.DirEntry, err error) error {
			if err != nil || !strings.HasSuffix(file, ".go") || strings.HasSuffix(file, "_test.go") {
				return err
			}
			text, err := os.ReadFile(file)
			for _, name := range point.FindAllString(string(text), -1) {
				found[strings.Trim(name, `"`)] = true
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	if want := slices.Sorted(maps.Keys(found)); !slices.Equal(Names, want) {
		t.Errorf("got %d names, want %d:\n%q", len(Names), len(want), want)
	}
}
