package seededbug

import (
	"bytes"
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"github.com/manykv/manykv/internal/testkit"
)

var plant = flag.Bool("plant", false, "enable each bug that names a test, and run that test")

func bugsWithTests(t *testing.T) []*Bug {
	t.Helper()
	bugs, err := All()
	testkit.Must(t, err)
	return slices.DeleteFunc(bugs, func(b *Bug) bool { return b.Test == "" })
}

func TestNamedTestsExist(t *testing.T) {
	for _, b := range bugsWithTests(t) {
		files, err := filepath.Glob(filepath.Join("../..", b.Package, "*_test.go"))
		testkit.Must(t, err)
		declares := func(file string) bool {
			text, err := os.ReadFile(file)
			testkit.Must(t, err)
			return bytes.Contains(text, []byte("\nfunc "+b.Test+"("))
		}
		if !slices.ContainsFunc(files, declares) {
			t.Errorf("%s.patch names %s, which is not in %s", b.Name, b.Test, b.Package)
		}
	}
}

// TestBugsAreDetected checks that each bug's test passes without the bug, and fails with it.
func TestBugsAreDetected(t *testing.T) {
	if !*plant {
		t.Skip("builds other packages' tests: make sim-mutants")
	}
	dir := t.TempDir()
	overlay, err := patchModule(t).Write(dir)
	testkit.Must(t, err)
	programs := make(map[string]string)
	for _, b := range bugsWithTests(t) {
		t.Run(b.Name, func(t *testing.T) {
			if programs[b.Package] == "" {
				programs[b.Package] = buildTests(t, b.Package, overlay, dir)
			}
			out, err := runTest(t, b, programs[b.Package], variable+"=")
			if err != nil || !bytes.Contains(out, []byte("--- PASS: "+b.Test+" ")) {
				t.Fatalf("%s in %s does not pass without the bug: %v\n%s", b.Test, b.Package, err, out)
			}
			// Some tests make random choices, and get several attempts.
			out, err = runTest(t, b, programs[b.Package], b.Env(), "-test.count=50", "-test.failfast")
			if err == nil || !bytes.Contains(out, []byte("--- FAIL: "+b.Test+" ")) {
				t.Fatalf("%s in %s does not detect %q: %v\n%s", b.Test, b.Package, b.Description, err, out)
			}
			t.Logf("detected by %s in %s, in attempt %d", b.Test, b.Package, 1+bytes.Count(out, []byte("\n--- PASS: ")))
		})
	}
}

// buildTests builds the tests of a package into dir, and returns the program.
func buildTests(t *testing.T, pkg, overlay, dir string) string {
	t.Helper()
	testkit.UsesSources(t)
	program := filepath.Join(dir, pkg+".test")
	cmd := exec.CommandContext(t.Context(), "go", "test", "-c", "-vet=off", "-ldflags=-s -w", "-overlay", overlay,
		"-o", program, "../../"+pkg)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("build the tests of %s: %v\n%s", pkg, err, out)
	}
	return program
}

func runTest(t *testing.T, b *Bug, program, env string, flags ...string) ([]byte, error) {
	flags = append(flags, "-test.v", "-test.timeout=5m", "-test.run=^"+b.Test+"$")
	cmd := exec.CommandContext(t.Context(), program, flags...)
	cmd.Dir = "../../" + b.Package
	// Package rapid would shrink the failure, and save it in the repository.
	cmd.Env = append(os.Environ(), env, "RAPID_NOFAILFILE=true", "RAPID_SHRINKTIME=1ms")
	return cmd.CombinedOutput()
}
