package style

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/manykv/manykv/internal/testkit"
)

// submatches returns the first group of each match in the repository's files that match the globs.
func submatches(t *testing.T, pattern string, globs ...string) (found []string) {
	t.Helper()
	for _, glob := range globs {
		files, err := filepath.Glob(filepath.Join("../..", glob))
		testkit.Must(t, err)
		for _, file := range files {
			text, err := os.ReadFile(file)
			testkit.Must(t, err)
			for _, match := range regexp.MustCompile(pattern).FindAllStringSubmatch(string(text), -1) {
				found = append(found, match[1])
			}
		}
	}
	if found == nil {
		t.Fatalf("nothing in %q matches %s", globs, pattern)
	}
	return found
}

func TestEveryCheckRunsSomewhere(t *testing.T) {
	isCheck := regexp.MustCompile(`^(test|check|jepsen|sim|fuzz|soak|lint|demo|bench-smoke)\b`)
	targets := submatches(t, `(?m)^([a-z0-9-]+):`, "Makefile", "mk/*.mk")
	called := submatches(t, `(?m)^\s*(?:\S+=\S+ )?check ([a-z0-9-]+)`, ".ci/run", ".ci/nightly")
	for _, target := range targets {
		if isCheck.MatchString(target) && !slices.Contains(called, target) {
			t.Errorf("neither .ci/run nor .ci/nightly runs make %s", target)
		}
	}
	for _, target := range called {
		if !slices.Contains(targets, target) {
			t.Errorf("a script in .ci runs make %s, which does not exist", target)
		}
	}
}

func TestEveryStepRunsInOneHostedJob(t *testing.T) {
	words := func(pattern, file string) []string {
		return slices.Sorted(strings.FieldsSeq(strings.Join(submatches(t, pattern, file), " ")))
	}
	want := words(`(?m)^step_(\S+)\(\)`, ".ci/run")
	if got := words(`(?m)^steps=\((.*)\)`, ".ci/run"); !slices.Equal(got, want) {
		t.Errorf(".ci/run lists the steps %q, but defines %q", got, want)
	}
	jobs := words(`(?m)^ {8}steps:\n((?: {10}- .*\n)+)`, ".github/workflows/change.yml")
	jobs = slices.DeleteFunc(jobs, func(word string) bool { return word == "-" })
	if !slices.Equal(jobs, want) {
		t.Errorf("the jobs in change.yml run the steps %q, want %q", jobs, want)
	}
}
