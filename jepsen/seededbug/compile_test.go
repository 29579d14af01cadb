package seededbug

import (
	"bytes"
	"encoding/json"
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/jepsen/overlay"
)

// listedPackage is what `go list` says about a package.
type listedPackage struct {
	ImportPath, Dir, Export           string
	GoFiles, TestGoFiles, TestImports []string
}

// TestPatchesCompile type-checks each patched package against its unpatched imports, which are in
// the build cache. A real build would compile most of the module again.
func TestPatchesCompile(t *testing.T) {
	testkit.Slow(t)
	files := patchModule(t)
	var dirs []string
	patched := make(map[string][]string) // the names of files, by directory
	for path := range files {
		dir := filepath.Dir(path)
		dirs = append(dirs, dir)
		patched[dir] = append(patched[dir], filepath.Base(path))
	}
	packages, needed := list(t, dirs...), []string{"-export", "-deps"}
	for _, p := range packages {
		needed = append(needed, p.ImportPath)
		if slices.ContainsFunc(patched[p.Dir], func(name string) bool { return strings.HasSuffix(name, "_test.go") }) {
			p.GoFiles = append(p.GoFiles, p.TestGoFiles...)
			needed = append(needed, p.TestImports...)
		}
		p.GoFiles = append(p.GoFiles, patched[p.Dir]...)
	}
	exports := make(map[string]string)
	for _, p := range list(t, needed...) {
		exports[p.ImportPath] = p.Export
	}
	positions := token.NewFileSet()
	open := func(path string) (io.ReadCloser, error) { return os.Open(exports[path]) }
	config := types.Config{
		Importer: importer.ForCompiler(positions, "gc", open),
		Error:    func(err error) { t.Errorf("with the seeded bugs: %v", err) },
	}
	for _, p := range packages {
		config.Check(p.ImportPath, positions, p.parse(t, positions, files), nil)
	}
}

func list(t *testing.T, args ...string) (packages []*listedPackage) {
	t.Helper()
	flags := []string{"list", "-trimpath", "-json=ImportPath,Dir,Export,GoFiles,TestGoFiles,TestImports"}
	testkit.UsesSources(t)
	cmd := exec.CommandContext(t.Context(), "go", append(flags, args...)...)
	cmd.Stderr = t.Output()
	out, err := cmd.Output()
	testkit.Must(t, err)
	for decoder := json.NewDecoder(bytes.NewReader(out)); decoder.More(); {
		p := new(listedPackage)
		testkit.Must(t, decoder.Decode(p))
		packages = append(packages, p)
	}
	return packages
}

func (p *listedPackage) parse(t *testing.T, positions *token.FileSet, files overlay.Files) (parsed []*ast.File) {
	t.Helper()
	for _, name := range slices.Compact(slices.Sorted(slices.Values(p.GoFiles))) {
		path := filepath.Join(p.Dir, name)
		var text any // if nil, the parser reads the file
		if patched, ok := files[path]; ok {
			text = patched
		}
		file, err := parser.ParseFile(positions, path, text, parser.SkipObjectResolution)
		testkit.Must(t, err)
		parsed = append(parsed, file)
	}
	return parsed
}
