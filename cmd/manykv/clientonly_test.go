package main

import (
	"strings"
	"testing"

	"github.com/manykv/manykv/internal/exitcode"
)

func TestOnWindowsTheProgramIsAClient(t *testing.T) {
	run := func(args ...string) result {
		p, stdout, stderr := newProgram("")
		p.windows = true
		return result{p.run(t.Context(), args), stdout.String(), stderr.String()}
	}
	for _, line := range []string{"up", "up --nodes 1", "server --config n1.toml", "server --help", "recover n1 n2", "debug log --data-dir n1"} {
		run(strings.Fields(line)...).mustFail(t, exitcode.Failed, "is not available on Windows: run nodes on Linux")
	}
	help := run("--help")
	if help.code != 0 || !strings.Contains(help.stdout, "On Windows, this program is a client") || !strings.Contains(help.stdout, "\n  set-many ") {
		t.Errorf("got %+v, want the help of a client", help)
	}
	for _, gone := range []string{"\n  up ", "\n  server ", "\n  recover ", "manykv up"} {
		if strings.Contains(help.stdout, gone) {
			t.Errorf("the help of a client has %q", gone)
		}
	}
}
