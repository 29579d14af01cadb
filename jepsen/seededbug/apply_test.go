package seededbug

import (
	"flag"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/jepsen/overlay"
)

var into = flag.String("into", "", "a directory to write the overlay to")

func patchModule(t *testing.T) overlay.Files {
	t.Helper()
	root, err := filepath.Abs("../..")
	testkit.Must(t, err)
	files, err := Apply(root)
	testkit.Must(t, err)
	return files
}

func TestPatchesApply(t *testing.T) {
	files := patchModule(t)
	if *into != "" {
		_, err := files.Write(*into)
		testkit.Must(t, err)
	}
}

// patchExample applies patches, all named "bug", to a small file p.go, and returns the result.
func patchExample(t *testing.T, patches ...string) (string, error) {
	root := t.TempDir()
	path := filepath.Join(root, "p.go")
	testkit.Must(t, os.WriteFile(path, []byte("package p\nfunc f() {\n\ttwice()\n\tonce()\n\ttwice()\n}\n"), 0o644))
	var bugs []*Bug
	for _, text := range patches {
		b, err := parse("bug", text)
		if err != nil {
			return "", err
		}
		bugs = append(bugs, b)
	}
	files, err := apply(root, bugs)
	return files[path], err
}

const (
	header    = "A bug.\n\nTest: p TestF\n\n"
	firstHunk = header + "--- p.go\n@@\n"
	added     = "+added(\"bug\")\n"
)

func TestPatchesShareContext(t *testing.T) {
	got, err := patchExample(t, firstHunk+"-once()\n+replaced(\"bug\")\n", firstHunk+added+" once()\n")
	want := "package p\nfunc f() {\n\ttwice()\nadded(\"bug\")\nreplaced(\"bug\")\n\ttwice()\n}\n"
	if err != nil || got != want {
		t.Errorf("got %q, %v, want %q", got, err, want)
	}
}

func TestBadPatchesAreRefused(t *testing.T) {
	for want, patches := range map[string][]string{
		"bug.patch: p.go: these lines occur 0 times, want once:\ngone()": {firstHunk + " gone()\n" + added},

		"occur 2 times":      {firstHunk + " twice()\n" + added},
		"no context":         {firstHunk + added},
		"removes line 4 too": {firstHunk + "-once()\n" + added, firstHunk + "-once()\n" + added},
		"already exists":     {header + "+++ p.go\n" + added},
		"moved.go":           {header + "--- moved.go\n@@\n once()\n" + added},
		"unexpected line":    {header + added},
		"never compares":     {firstHunk + "-once()\n"},
		"unknown field":      {"A bug.\n\nTests: p TestF\n\n"},
		"or both":            {"A bug.\n\nPace: 5\n\n"},
	} {
		if _, err := patchExample(t, patches...); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an error with %q", err, want)
		}
	}
}
