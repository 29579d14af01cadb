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
	// A version such as 1.6.0-dev comes before 1.6.0, so the changelog must not list that release yet.
	next, unreleased := strings.CutSuffix(number, "-dev")
	for _, c := range []struct {
		file, text string
		want       bool
	}{
		{"deploy/helm/manykv/Chart.yaml", "\nversion: " + number + "\n", true},
		{"deploy/helm/manykv/Chart.yaml", "\nappVersion: " + number + "\n", true},
		{"CHANGELOG.md", "|\n| [" + next + "](", !unreleased},
	} {
		text, err := os.ReadFile("../../" + c.file)
		testkit.Must(t, err)
		if got := strings.Contains(string(text), c.text); got != c.want {
			t.Errorf("%s has %q: got %v, want %v for version %s: see RELEASING.md", c.file, c.text, got, c.want, number)
		}
	}
}
