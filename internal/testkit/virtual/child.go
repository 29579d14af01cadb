package virtual

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/manykv/manykv/internal/host/diskspace"
	"github.com/manykv/manykv/internal/testkit"
)

const (
	// childVariable marks a child process.
	childVariable = "MANYKV_VIRTUAL_CHILD"
	// passedLine proves that the child has run its script.
	passedLine = "the script has passed"
)

// start is when every script begins. A bubble begins in 2000, when dates that tests take for past are still to come.
var start = time.Date(2026, time.January, 1, 0, 0, 0, 0, time.UTC)

// InChild is Run for a script that brings its own network. It does not call t.Parallel. The test fails after maxTime of
// virtual time.
func InChild(t *testing.T, maxTime time.Duration, script func(t *testing.T)) {
	t.Helper()
	if os.Getenv(childVariable) == "" {
		runChild(t)
		return
	}

	w := startWatchdog(maxTime)
	defer w.stop()
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(start))
		w.follow(t)
		script(t)
	})
	fmt.Println(passedLine)
}

// Exit ends a script's process at once. A node whose disk has failed leaves goroutines behind, which nothing else can stop.
func Exit(passed bool) {
	code := 1
	if passed {
		fmt.Println(passedLine)
		code = 0
	}
	os.Exit(code) //nolint:forbidigo // see above
}

// runChild repeats the test in a child process, and adopts its result.
func runChild(t *testing.T) {
	t.Helper()
	dir, err := os.MkdirTemp(fastDir(), "manykv-test-")
	testkit.Must(t, err)
	defer func() { testkit.Must(t, os.RemoveAll(dir)) }()
	inputs := filepath.Join(dir, "inputs")

	// A script takes all the processor time that it gets, and would starve the clusters that run in real time.
	child := exec.CommandContext(t.Context(), "nice", append([]string{"-n", "10", os.Args[0]}, childFlags(t, inputs)...)...)
	// One thread saves the processor time that idle threads would spend looking for work.
	child.Env = append(os.Environ(), childVariable+"=1", "GOTMPDIR="+dir, "GOMAXPROCS=1", "GOGC=300")
	child.Env = append(child.Env, "GORACE=atexit_sleep_ms=0 "+os.Getenv("GORACE")) // by default, each exit takes a second
	out, err := child.CombinedOutput()
	switch text := string(out); {
	case err == nil && strings.Contains(text, "--- SKIP: "+t.Name()+" "):
		t.Skip(text)
	case err != nil || !strings.Contains(text, passedLine):
		t.Fatalf("the script has failed: %v\n%s", err, text)
	}

	adoptInputs(inputs)
	used := child.ProcessState.UserTime() + child.ProcessState.SystemTime()
	t.Logf("%v of processor time\n%s", used.Round(time.Millisecond), out)
}

// fastDir returns a directory in memory, where syncs cost nothing, or "" if there is none with enough room.
func fastDir() string {
	const dir, needed = "/dev/shm", 4 << 30
	if usage, err := diskspace.Of(dir); err != nil || usage.Free < needed {
		return ""
	}
	return dir
}

// childFlags selects only the given test, and passes on -short and the flags that are not package testing's.
func childFlags(t *testing.T, inputs string) []string {
	only := "^" + strings.ReplaceAll(regexp.QuoteMeta(t.Name()), "/", "$/^") + "$"
	flags := []string{"-test.v", "-test.run=" + only, "-test.testlogfile=" + inputs}
	if deadline, ok := t.Deadline(); ok { // otherwise the child would outlive a parent that times out
		flags = append(flags, fmt.Sprint("-test.timeout=", time.Until(deadline)))
	}
	flag.Visit(func(f *flag.Flag) {
		if f.Name == "test.short" || !strings.HasPrefix(f.Name, "test.") {
			flags = append(flags, fmt.Sprintf("-%s=%s", f.Name, f.Value))
		}
	})
	return flags
}

// adoptInputs touches the files that a child has read. The cache of go test watches only this process, and would
// otherwise miss a change to them.
func adoptInputs(list string) {
	text, _ := os.ReadFile(list) // it is empty after Exit
	for line := range strings.Lines(string(text)) {
		if path, ok := strings.CutPrefix(strings.TrimSpace(line), "open "); ok && !filepath.IsAbs(path) {
			_, _ = os.Stat(path) // a missing file is an input too
		}
	}
}
