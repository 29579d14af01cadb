package scripts

import (
	"os/exec"
	"strings"
	"testing"
)

// output runs a program in a directory, and returns what it prints.
func output(t *testing.T, dir, input, program string, args ...string) string {
	t.Helper()
	var stderr strings.Builder
	cmd := exec.CommandContext(t.Context(), program, args...)
	cmd.Dir, cmd.Stdin, cmd.Stderr = dir, strings.NewReader(input), &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%v: %v\n%s", cmd.Args, err, &stderr)
	}
	return string(out)
}

func TestNotesJoinListItemsAndLeaveCodeAlone(t *testing.T) {
	const code = "  ```sh\n  for pod in 0 1; do\n      calls[$pod](argument)\n\n  done\n  ```\n" + "```\n## 1.0.0\n  indented\n```\n"
	const changelog = "# Changelog\n\n## Unreleased\n\n## 1.1.0\n\n" +
		"- See [one](docs/a.md#b), [two](#100)\n  and [three](https://example.com/c).\n  - A nested item\n    continues.\n" + code +
		"  More text\n  follows.\n\n## 1.0.0\n\nOlder.\n"
	for heading, want := range map[string]string{
		"1.1.0": "- See [one](URL/docs/a.md#b), [two](URL/CHANGELOG.md#100) and [three](https://example.com/c).\n  - A nested item continues.\n" + code +
			"  More text follows.\n\n",
		"1.0.0":      "Older.\n",
		"Unreleased": "",
		"2.0.0":      "",
	} {
		if got := output(t, ".", changelog, "./notes.sh", heading, "URL"); got != want {
			t.Errorf("%s: got\n%s\nwant\n%s", heading, got, want)
		}
	}
}
