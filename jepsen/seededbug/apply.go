package seededbug

import (
	"errors"
	"fmt"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/manykv/manykv/jepsen/overlay"
)

// selector is the file that every patched package gets. It rejects a misspelt name, which would
// otherwise look like a bug that no test detects.
const selector = `package %[1]s

import (
	"os"
	"slices"
)

var mutant = func() string {
	name := os.Getenv(%[2]q)
	if name != "" && !slices.Contains(%#[3]v, name) {
		panic("%[2]s=" + name + ": want the name of a file in jepsen/seededbug/patches, without .patch")
	}
	return name
}()
`

// Apply returns the files that plant all bugs in the module whose absolute path is root. Its error
// names every patch that does not apply.
func Apply(root string) (overlay.Files, error) {
	bugs, err := All()
	if err != nil {
		return nil, err
	}
	return apply(root, bugs)
}

func apply(root string, bugs []*Bug) (overlay.Files, error) {
	sources := make(tree)
	var names []string
	var errs []error
	for _, b := range bugs {
		names = append(names, b.Name)
		for _, h := range b.hunks {
			if err := sources.edit(filepath.Join(root, h.file), b.Name, h); err != nil {
				errs = append(errs, fmt.Errorf("update jepsen/seededbug/patches/%s.patch: %s: %w", b.Name, h.file, err))
			}
		}
	}
	if errs != nil {
		return nil, errors.Join(errs...)
	}
	files := make(overlay.Files)
	for path, s := range sources {
		files[path] = s.patched()
		parsed, err := parser.ParseFile(token.NewFileSet(), path, files[path], parser.SkipObjectResolution)
		if err != nil {
			return nil, fmt.Errorf("with the seeded bugs: %w", err)
		}
		files[filepath.Join(filepath.Dir(path), "mutant.go")] = fmt.Sprintf(selector, parsed.Name, variable, names)
	}
	return files, nil
}

// tree has the files that are being patched, by path.
type tree map[string]source

// source is a file. Edits are noted beside its original lines, so no patch sees those of another.
type source []sourceLine

type sourceLine struct {
	text          string
	before, after string // added lines
	removedBy     string // the name of a bug
}

// edit notes the changes of a bug's hunk.
func (t tree) edit(path, bug string, h hunk) error {
	if h.creates {
		if _, err := os.Stat(path); err == nil || t[path] != nil {
			return fs.ErrExist
		}
		var text strings.Builder
		for _, line := range h.lines {
			text.WriteString(line[1:] + "\n")
		}
		t[path] = source{{after: text.String()}}
		return nil
	}
	if t[path] == nil {
		text, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		for line := range strings.Lines(string(text)) {
			t[path] = append(t[path], sourceLine{text: line})
		}
	}
	return t[path].edit(bug, h)
}

func (s source) edit(bug string, h hunk) error {
	start, err := s.find(h)
	if err != nil {
		return err
	}
	next := start
	for _, line := range h.lines {
		switch op, text := line[0], line[1:]+"\n"; {
		case op == '+' && next == start:
			s[start].before += text
		case op == '+':
			s[next-1].after += text
		case op == '-' && s[next].removedBy != "":
			return fmt.Errorf("%s removes line %d too", s[next].removedBy, next+1)
		case op == '-':
			s[next].removedBy = bug
			next++
		default:
			next++
		}
	}
	return nil
}

// find returns the only position at which a hunk applies.
func (s source) find(h hunk) (int, error) {
	var anchor []string
	for _, line := range h.lines {
		if line[0] != '+' {
			anchor = append(anchor, line[1:])
		}
	}
	if anchor == nil {
		return 0, errors.New("a hunk has no context")
	}
	same := func(l sourceLine, text string) bool { return strings.TrimSpace(l.text) == strings.TrimSpace(text) }
	var found []int
	for i := range len(s) - len(anchor) + 1 {
		if slices.EqualFunc(s[i:i+len(anchor)], anchor, same) {
			found = append(found, i)
		}
	}
	if len(found) != 1 {
		return 0, fmt.Errorf("these lines occur %d times, want once:\n%s", len(found), strings.Join(anchor, "\n"))
	}
	return found[0], nil
}

func (s source) patched() string {
	var b strings.Builder
	for _, line := range s {
		b.WriteString(line.before)
		if line.removedBy == "" {
			b.WriteString(line.text)
		}
		b.WriteString(line.after)
	}
	return b.String()
}
