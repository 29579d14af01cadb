package style

import (
	"slices"
	"strings"
	"testing"
)

// An installation from git takes a client's version from its source.
func TestTheClientsHaveTheVersionOfTheProgram(t *testing.T) {
	release := submatches(t, `var release = "v(.*)"`, "cmd/manykv/version.go")[0]
	got := submatches(t, `"name": "manykv",\s+"version": "(.*)"`, "clients/typescript/package*.json")
	if !slices.Equal(slices.Compact(got), []string{release}) {
		t.Errorf("clients/typescript has the versions %q, want %s", got, release)
	}

	want := strings.NewReplacer("-dev", ".dev0", "-rc.", "rc").Replace(release)
	if got := submatches(t, `(?m)^version = "(.*)"`, "clients/python/pyproject.toml")[0]; got != want {
		t.Errorf("clients/python has the version %s, want %s", got, want)
	}
}
