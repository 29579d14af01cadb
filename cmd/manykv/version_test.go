package main

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/manykv/manykv/internal/testkit"
)

// TestVersionsAgree compares a build without linker flags, as `go install` makes it, with the packages, the chart and the changelog.
func TestVersionsAgree(t *testing.T) {
	printed := runHere(t, nil, "version").stdout
	number, ok := strings.CutPrefix(printed, "manykv v")
	if !ok {
		t.Fatalf("got %q, want a version number", printed)
	}
	number, _, _ = strings.Cut(number, " ")

	out, err := exec.CommandContext(t.Context(), "bash", "../../tools/scripts/version.sh").CombinedOutput()
	if packaged, _, _ := strings.Cut(strings.TrimSpace(string(out)), "+"); err != nil || packaged != number {
		t.Errorf("packages get the version %q (%v), want %s", out, err, number)
	}
	for _, c := range []struct{ file, want string }{
		{"deploy/helm/manykv/Chart.yaml", "\nversion: " + number + "\n"},
		{"deploy/helm/manykv/Chart.yaml", "\nappVersion: " + number + "\n"},
		{"CHANGELOG.md", "|\n| [" + number + "]("},
	} {
		text, err := os.ReadFile("../../" + c.file)
		testkit.Must(t, err)
		if !strings.Contains(string(text), c.want) {
			t.Errorf("%s lacks %q: see RELEASING.md", c.file, c.want)
		}
	}
}
