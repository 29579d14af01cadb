//go:build linux && amd64

package jepsen

import (
	"context"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/jepsen/testbed"
	"github.com/manykv/manykv/jepsen/workload"
)

// phaseIncrements is the minimum number of increments between two changes of the clock.
const phaseIncrements = 1000

// yearAhead leaves two days until certificates expire, which are valid for a year.
const yearAhead = 363 * 24 * time.Hour

// buildAhead builds this test's binary with a Go runtime whose wall clock is ahead and whose
// monotonic clock is right, as after setting a machine's clock. libfaketime cannot do this,
// because Go reads the clock through the vDSO.
func buildAhead(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	files, err := testbed.AheadOverlay(t.Context(), dir, yearAhead)
	testkit.Must(t, err)
	binary := filepath.Join(dir, "ahead")
	build := exec.CommandContext(t.Context(), "go", "test", "-c", "-overlay", files, "-o", binary, ".")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("build a program whose clock is ahead: %v\n%s", err, out)
	}
	return binary
}

// TestClockAhead makes a leader's wall clock jump a year ahead and back while callers
// increment counters. The sum must be exact, because sessions expire by the shard's own time.
func TestClockAhead(t *testing.T) {
	if !*clockAhead {
		t.Skip("builds a Go runtime: make test-clock, or -args -clock")
	}
	binary := buildAhead(t)
	h := startNodes(t)
	node := h.nodes[0]
	ordinary := node.Command
	ahead := func() *exec.Cmd {
		cmd := ordinary()
		cmd.Path, cmd.Args = binary, []string{binary}
		return cmd
	}
	asking := h.client(false)
	counters := &workload.Counters{Access: h.access(), Callers: counterCallers}
	running, stop := context.WithCancel(t.Context())
	defer stop()
	var callers errgroup.Group
	callers.Go(func() error { return counters.Run(t.Context(), running) })
	for _, command := range []func() *exec.Cmd{ahead, ordinary, ahead} {
		testkit.Must(t, testbed.Kill(node.Process))
		node.Command = command
		testkit.Must(t, node.Start())
		testkit.Await(t, "the node to lead a shard", func() bool {
			return slices.Contains(slices.Collect(maps.Values(testbed.LeadersBy(asking)(t.Context()))), node.Name)
		})
		want := counters.Done() + phaseIncrements
		testkit.Await(t, "more increments", func() bool { return counters.Done() >= want })
	}
	stop()
	testkit.Must(t, callers.Wait())
	testkit.Must(t, counters.Judge(t.Context(), h.routed()))
	if !loggedAhead(t, h.files[0]) {
		t.Error("no log line of the node has next year's time: its clock was never ahead")
	}
	t.Log(counters)
}

// loggedAhead reports whether a log has times that are far ahead.
func loggedAhead(t *testing.T, path string) bool {
	t.Helper()
	text, err := os.ReadFile(path)
	testkit.Must(t, err)
	for line := range strings.Lines(string(text)) {
		stamp, _, _ := strings.Cut(strings.TrimPrefix(line, "time="), " ")
		if at, err := time.Parse(time.RFC3339, stamp); err == nil && time.Until(at) > yearAhead/2 {
			return true
		}
	}
	return false
}

// elapsed is a program that measures a second of the machine's clock with its own.
const elapsed = `package main

import (
	"fmt"
	"syscall"
	"time"
	"unsafe"
)

func machine() time.Duration {
	var now syscall.Timespec
	syscall.RawSyscall(syscall.SYS_CLOCK_GETTIME, 1, uintptr(unsafe.Pointer(&now)), 0)
	return time.Duration(now.Nano())
}

func main() {
	began, from := time.Now(), machine()
	for machine()-from < time.Second {
		time.Sleep(time.Millisecond)
	}
	fmt.Println(time.Since(began).Milliseconds(), time.Until(began.Add(0)).Milliseconds())
}
`

func TestFastClock(t *testing.T) {
	if !*clockAhead {
		t.Skip("builds a Go runtime: make test-clock, or -args -clock")
	}
	root := t.TempDir()
	program := filepath.Join(root, "cmd", "manykv")
	testkit.Must(t, os.MkdirAll(program, 0o755))
	testkit.Must(t, os.WriteFile(filepath.Join(root, "go.mod"), []byte("module elapsed\n"), 0o644))
	testkit.Must(t, os.WriteFile(filepath.Join(program, "main.go"), []byte(elapsed), 0o644))
	p, err := testbed.BuildFrom(t.Context(), root, t.TempDir(), "", true)
	testkit.Must(t, err)
	for fast, want := range map[string]int64{"0": 1000, "80": 1078} {
		cmd := exec.CommandContext(t.Context(), p.Path)
		cmd.Env = append(os.Environ(), "MANYKV_CLOCK_FAST="+fast)
		out, err := cmd.Output()
		testkit.Must(t, err)
		var since, until int64
		if _, err := fmt.Sscan(string(out), &since, &until); err != nil {
			t.Fatal(err)
		}
		if max(since, want)-min(since, want) > 20 || since+until > 1 {
			t.Errorf("MANYKV_CLOCK_FAST=%s: a second took %d ms (time.Since) and %d ms (time.Until), want %d and -%d", fast, since, until, want, want)
		}
	}
}
