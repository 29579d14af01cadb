//go:build linux

package testbed

import (
	"go/ast"
	gobuild "go/build"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"testing"

	"github.com/manykv/manykv/internal/testkit"
)

// The sources that are added to a program with a wrong clock are strings, so that the compiler
// would only check them in that build, which takes a minute.
func TestClockSourcesCompile(t *testing.T) {
	goroot, err := goTool(t.Context(), "env", "GOROOT")
	testkit.Must(t, err)
	gobuild.Default.GOROOT = goroot // unknown in tests built with -trimpath
	for name, source := range map[string]string{"runtime": clockOwner, "program": clockSetter} {
		fset := token.NewFileSet()
		file, err := parser.ParseFile(fset, name, source, parser.SkipObjectResolution)
		testkit.Must(t, err)
		config := types.Config{Importer: importer.ForCompiler(fset, "source", nil)}
		if _, err := config.Check(file.Name.Name, fset, []*ast.File{file}, nil); err != nil {
			t.Error(err)
		}
	}
}
