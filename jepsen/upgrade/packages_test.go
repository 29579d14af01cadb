//go:build linux

package upgrade

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/jepsen/testbed"
)

// build builds a program of this folder with the packages of a version: "app", or "guest"
// as a WebAssembly guest.
func build(t *testing.T, version testbed.Program, name string) string {
	t.Helper()
	folder := filepath.Join(version.Source, "jepsen", "upgrade", name)
	if version.Release != "" {
		testkit.Must(t, os.RemoveAll(folder))
		testkit.Must(t, os.CopyFS(folder, os.DirFS(name)))
	}
	binary := filepath.Join(t.TempDir(), name)
	tool(t, version, name, "go", "build", "-o", binary, "./jepsen/upgrade/"+name)
	return binary
}

// packages builds programs of users with the release's packages and with this version's.
// Each is a node that goes on with the data of the one before, and runs the guest of the
// other.
func (p *pair) packages(t *testing.T) {
	certs, data := filepath.Join(t.TempDir(), "certs"), filepath.Join(t.TempDir(), "n1")
	run(t, p.release, "cert", "ca", "--dir", certs, "--cluster", "app")
	run(t, p.release, "cert", "node", "n1", "--dir", certs)
	run(t, p.release, "cert", "client", "app", "--dir", certs, "--addr", "127.0.0.1:1") // which is not used
	component := filepath.Join(p.release.Source, "examples", "conformance", "draft2.wasm")
	guests := []string{build(t, p.today, "guest"), build(t, p.release, "guest")}
	for i, version := range []testbed.Program{p.release, p.today} {
		app := build(t, version, "app")
		ctx, cancel := context.WithTimeout(t.Context(), 2*commandTime) // it bounds itself
		out, err := exec.CommandContext(ctx, app, "node", certs, data, guests[i], component).CombinedOutput()
		cancel()
		if want := []string{"run 1 of node n1", "run 2 of node n1"}[i]; err != nil || !strings.Contains(string(out), want) {
			t.Fatalf("a program with the packages of %v: %v, want %q\n%s", version, err, want, out)
		}
	}
}
