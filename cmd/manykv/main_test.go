package main

import (
	"bytes"
	"errors"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"go.uber.org/goleak"

	"github.com/manykv/manykv/internal/terminal"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/jepsen/sim/dns"
)

// beProgram in the environment makes this test binary run as manykv: the tests of
// whole clusters start it, and `up` starts it in turn.
const beProgram = "BE_THE_PROGRAM"

// askNames in the environment is the name server that the program uses.
const askNames = "ASK_NAMES"

// inShell in the environment says that a shell has started the program, so that its arguments lack the tests' --timeout.
const inShell = "STARTED_IN_SHELL"

func TestMain(m *testing.M) {
	if os.Getenv(beProgram) != "" {
		if server := os.Getenv(askNames); server != "" {
			dns.Use(server)
		}
		if os.Getenv(inShell) != "" {
			os.Args = append(os.Args[:1:1], withCallTimeout(os.Args[1:])...)
		}
		main()
	}
	for _, s := range []os.Signal{syscall.SIGINT, syscall.SIGHUP} {
		if signal.Ignored(s) { // in a background job or under nohup; the tests' processes must not inherit that
			signal.Notify(make(chan os.Signal, 1), s)
		}
	}
	// memberlist's Shutdown does not wait for a probe in progress, which ends with its time-out.
	goleak.VerifyTestMain(m, goleak.IgnoreAnyFunction("github.com/hashicorp/memberlist.(*Memberlist).probeNode"))
}

// repository is the directory of all sources: tests change the working directory.
var repository, _ = filepath.Abs(filepath.Join("..", ".."))

func inRepository(file string) string { return filepath.Join(repository, file) }

// result is the visible result of a run.
type result struct {
	code           int
	stdout, stderr string
}

// runHere runs the program in this process.
func runHere(t *testing.T, environment map[string]string, args ...string) result {
	t.Helper()
	p, stdout, stderr := newProgram("")
	p.lookupEnv = func(name string) (string, bool) {
		value, ok := environment[name]
		return value, ok
	}
	code := p.run(t.Context(), args)
	return result{code, stdout.String(), stderr.String()}
}

func newProgram(stdin string) (p *program, stdout, stderr *bytes.Buffer) {
	stdout, stderr = &bytes.Buffer{}, &bytes.Buffer{}
	p = printsTo(stdout)
	p.In, p.Err = strings.NewReader(stdin), &terminal.Output{Writer: stderr}
	return p, stdout, stderr
}

// printsTo returns a program whose results go to w.
func printsTo(w io.Writer) *program {
	return &program{cli: &cli{
		Terminal:  &terminal.Terminal{Out: &terminal.Output{Writer: w}},
		lookupEnv: noEnvironment,
		conn:      connection{timeout: callTimeout, timeoutSet: true},
	}}
}

func noEnvironment(string) (string, bool) { return "", false }

func (r result) mustFail(t *testing.T, code int, says string) {
	t.Helper()
	if r.code != code || !strings.Contains(r.stderr, says) {
		t.Errorf("got exit code %d and\n%s\nwant %d and %q", r.code, r.stderr, code, says)
	}
	if r.stdout != "" {
		t.Errorf("got %q on standard output, want nothing", r.stdout)
	}
}

// brokenPipe is an output without a reader.
type brokenPipe struct{}

var errBrokenPipe = errors.New("broken pipe")

func (brokenPipe) Write([]byte) (int, error) { return 0, errBrokenPipe }

func writeFile(t *testing.T, dir, name string, content []byte) {
	t.Helper()
	path := filepath.Join(dir, name)
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, content, 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestHintsNameTheProgramAsItWasStarted(t *testing.T) {
	t.Chdir(t.TempDir())
	p, _, stderr := newProgram("")
	p.Err.Typed = "bin/manykv"
	p.run(t.Context(), []string{"get", "files", "k"})
	if !strings.Contains(stderr.String(), "'bin/manykv up' starts a cluster") {
		t.Errorf("got\n%s\nwant a command that can be typed", stderr)
	}
}

func TestStatusNamesTheProgramAsItWasStarted(t *testing.T) {
	if testing.Short() {
		t.Skip("starts real processes")
	}
	t.Parallel()
	s := &site{t: t, dir: t.TempDir()}
	s.background("up", "--nodes", "1", "--shards", "49", "--port", strconv.Itoa(takePorts(t, 1))).says("The cluster is ready")
	defer s.enter()()
	p, stdout, _ := newProgram("")
	p.Err.Typed = "bin/manykv"
	p.run(t.Context(), []string{"status", "--wait", testkit.Limit.String()})
	if !strings.Contains(stdout.String(), "'bin/manykv shard list' shows all") {
		t.Errorf("got\n%s\nwant a command that can be typed", stdout)
	}
}
