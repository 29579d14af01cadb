//go:build linux

package upgrade

import (
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/manykv/manykv/jepsen/testbed"
)

// public are the packages that programs of users import, or whose types the others give
// them.
var public = []string{"client", "cluster", "kv", "kvtest", "sharding", "wasi", "wasi/cgi", "wasi/guest"}

// moved are packages whose old names only have aliases, which apidiff takes for other types.
// The program app is built with the old names.
var moved = map[string]string{"wasi/cgi": "wasi/web"}

// newer is the only change that is meant: which formats a version reads.
var newer = regexp.MustCompile(`(?m)^- NewestVersion: value changed from \d+ to \d+\n`)

// api compares what these packages export in the release and in this version: nothing that a
// program may use is gone, or is another.
func (p *pair) api(t *testing.T) {
	apidiff := filepath.Join(t.TempDir(), "apidiff")
	tool(t, p.today, "", "go", "build", "-modfile=tools/linter/go.mod", "-o", apidiff, "golang.org/x/exp/cmd/apidiff")
	for _, name := range public {
		exported, pkg := filepath.Join(t.TempDir(), "exported"), "github.com/manykv/manykv/"+name
		tool(t, p.release, name, apidiff, "-w", exported, pkg)
		if to := moved[name]; to != "" {
			pkg = "github.com/manykv/manykv/" + to
		}
		if changes := newer.ReplaceAllString(tool(t, p.today, name, apidiff, "-incompatible", exported, pkg), ""); changes != "" {
			t.Errorf("programs that use package %s of %v may not compile any more:\n%s", name, p.release, changes)
		}
	}
}

// tool runs a program of Go's in the sources of a version, and returns what it prints.
func tool(t *testing.T, version testbed.Program, pkg, name string, args ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), name, args...)
	// As nodes are built, so that packages are compiled once.
	cmd.Dir, cmd.Env = version.Source, append(os.Environ(), "CGO_ENABLED=0", "GOFLAGS="+os.Getenv("GOFLAGS")+" -trimpath -buildvcs=false")
	if path.Base(pkg) == "guest" { // this package builds only for WebAssembly
		cmd.Env = append(cmd.Env, "GOOS=wasip1", "GOARCH=wasm")
	}
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s with the packages of %v: %v\n%s", strings.Join(cmd.Args, " "), version, err, out)
	}
	return string(out)
}
