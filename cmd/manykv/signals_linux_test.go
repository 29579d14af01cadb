package main

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/manykv/manykv/internal/testkit"
)

// inScript starts a Bash script in its own process group. In the script, "$@" is the command.
func (s *site) inScript(script string, args ...string) *process {
	s.t.Helper()
	bash, err := exec.LookPath("bash")
	if err != nil {
		s.t.Skip("bash is missing")
	}
	cmd := s.command(context.Background(), args...)
	cmd.Path, cmd.Args = bash, append([]string{"bash", "-c", script, "bash", cmd.Path}, cmd.Args[1:]...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	return s.start(cmd)
}

func TestHowSignalsEndCommands(t *testing.T) {
	if testing.Short() {
		t.Skip("starts real processes")
	}
	t.Parallel()
	root := &site{t: t, dir: t.TempDir()}
	root.background("up", "--nodes", "1", "--port", strconv.Itoa(takePorts(t, 1))).says("The cluster is ready.")
	root.must("", "set", "files", "k", "v", "--create")
	service := []string{"status", "--watch"}
	const serving = "NODE"
	run := func(name string, test func(*testing.T, *site)) {
		t.Run(name, func(t *testing.T) { test(t, &site{t: t, dir: root.dir}) })
	}

	run("Ctrl-C stops the script around a service", func(t *testing.T, s *site) {
		p := s.inScript(`"$@"; touch continued`, service...)
		p.says(serving)
		testkit.Must(t, syscall.Kill(-p.cmd.Process.Pid, syscall.SIGINT))
		p.diesOf(syscall.SIGINT)
		if _, err := os.Stat(filepath.Join(s.dir, "continued")); err == nil {
			t.Error("the script has run its next command")
		}
	})
	run("unfinished work dies of its signal after cleaning up", func(t *testing.T, s *site) {
		for _, signal := range []syscall.Signal{syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP} {
			p, closing := s.inTerminal("bucket", "delete", "files")
			p.says("to confirm")
			p.signal(signal)
			p.diesOf(signal)
			testkit.Await(t, "the command says that nothing was changed", func() bool {
				return strings.Contains(p.out.tail(), "nothing was changed")
			})
			closing()
		}
		s.expect(0, "1\n", "count", "files")
	})
	run("a service that began with SIGINT ignored exits", func(t *testing.T, s *site) {
		p := s.inScript(`trap '' INT; exec "$@"`, service...)
		p.says(serving)
		p.signal(syscall.SIGINT)
		if code := p.wait(); code != 0 {
			t.Errorf("got %v, want exit code 0", p.cmd.ProcessState)
		}
	})
	run("a container's first process exits with the signal's code", func(t *testing.T, s *site) {
		cmd := s.command(context.Background(), "get", "files", "k", "--addr", silence(t))
		cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWPID}
		probe := exec.Command("true")
		probe.SysProcAttr = cmd.SysProcAttr
		if err := probe.Run(); err != nil {
			t.Skip("no PID namespaces here: ", err)
		}
		cmd.Args = append(cmd.Args[:1], cmd.Args[2:]...) // without --timeout, it says that it waits
		p := s.start(cmd)
		p.says("no node has answered yet")
		p.signal(syscall.SIGINT)
		if code := p.wait(); code != 130 {
			t.Errorf("got %v, want exit code 130:\n%s", p.cmd.ProcessState, p.out.tail())
		}
	})
}
