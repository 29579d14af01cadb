package nodesim

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime/pprof"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/manykv/manykv/internal/host/diskspace"
	"github.com/manykv/manykv/internal/testkit"
)

var verbose = flag.Bool("sim.debug", false, "whole nodes: log at the debug level, write a CPU profile, and keep both if the run passes")

const (
	// These variables give the child process its directories.
	dataVariable, logsVariable = "MANYKV_SIM_DATA", "MANYKV_SIM_LOGS"
	// passedLine proves that the child has run its script.
	passedLine = "the simulation has passed"
	// A run has stalled if a virtual heartbeat takes stallLimit of real time.
	heartbeat, stallLimit = 50 * time.Millisecond, testkit.Limit
	// maxVirtualTime ends a script that waits for ever.
	maxVirtualTime = 6 * time.Hour
)

// Run starts a cluster and runs a script. A test or subtest may call it only once.
//
// The script runs in a child process, which repeats the test up to this call and ends with the script.
// A node whose disk has failed leaves goroutines behind, which only the end of a process can stop.
func Run(t *testing.T, cfg Config, script func(t *testing.T, c *Cluster)) {
	t.Helper()
	if os.Getenv(dataVariable) != "" {
		simulate(t, cfg, script)
		return
	}
	data, err := os.MkdirTemp(fastDir(), "manykv-sim-data-")
	testkit.Must(t, err)
	defer func() { testkit.Must(t, os.RemoveAll(data)) }()
	logs, err := os.MkdirTemp("", "manykv-sim-")
	testkit.Must(t, err)

	child := exec.CommandContext(t.Context(), os.Args[0], childFlags(t)...)
	child.Env = append(os.Environ(), dataVariable+"="+data, logsVariable+"="+logs, "GOMAXPROCS=1", "GOGC=300")
	out, err := child.CombinedOutput()
	if err != nil || !strings.Contains(string(out), passedLine) {
		err = errors.Join(err, os.WriteFile(filepath.Join(logs, "output"), out, 0o600))
		t.Fatalf("%v; the logs are kept in %s\n%s", err, logs, out)
	}
	t.Logf("%v of processor time", (child.ProcessState.UserTime() + child.ProcessState.SystemTime()).Round(time.Millisecond))
	if *verbose {
		t.Logf("the logs are kept in %s\n%s", logs, out)
		return
	}
	testkit.Must(t, os.RemoveAll(logs))
}

// fastDir returns a directory in memory, where syncs cost nothing, or "" if there is none with enough room.
func fastDir() string {
	const dir, needed = "/dev/shm", 4 << 30
	if usage, err := diskspace.Of(dir); err != nil || usage.Free < needed {
		return ""
	}
	return dir
}

// childFlags selects only the given test, and passes on the flags that are not package testing's.
func childFlags(t *testing.T) []string {
	only := "^" + strings.ReplaceAll(regexp.QuoteMeta(t.Name()), "/", "$/^") + "$"
	flags := []string{"-test.v", "-test.run=" + only}
	flag.Visit(func(f *flag.Flag) {
		if !strings.HasPrefix(f.Name, "test.") {
			flags = append(flags, fmt.Sprintf("-%s=%s", f.Name, f.Value))
		}
	})
	return flags
}

// simulate is the child's part of Run. It ends the process.
func simulate(t *testing.T, cfg Config, script func(*testing.T, *Cluster)) {
	logs := os.Getenv(logsVariable)
	if *verbose {
		profile, err := os.Create(filepath.Join(logs, "cpu.pprof"))
		testkit.Must(t, err)
		testkit.Must(t, pprof.StartCPUProfile(profile))
	}
	var beats atomic.Int64
	exit := make(chan int) // made outside the bubble, like the profiler's channels
	go watch(&beats, exit, logs)
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, cfg, os.Getenv(dataVariable), logs, exit)
		go func() {
			for beats.Add(1) < int64(maxVirtualTime/heartbeat) {
				time.Sleep(heartbeat)
			}
			c.Fatalf("the script has not ended")
		}()
		defer c.end()
		c.found()
		script(t, c)
	})
}

// watch ends the process when it is told to, or when virtual time stands still. It counts its own
// sleeps, so that a pause of the whole process is no stall.
func watch(beats *atomic.Int64, exit <-chan int, logs string) {
	code, last := 1, beats.Load()
	defer func() {
		pprof.StopCPUProfile()
		if f, err := os.Create(filepath.Join(logs, "stacks")); err == nil && code != 0 {
			_ = pprof.Lookup("goroutine").WriteTo(f, 2) // the run has failed anyway
		}
		os.Exit(code) //nolint:forbidigo // nothing else ends the goroutines of failed nodes
	}()
	for still := time.Duration(0); still < stallLimit; still += time.Second {
		select {
		case code = <-exit:
			return
		case <-time.After(time.Second):
		}
		if now := beats.Load(); now != last {
			last, still = now, 0
		}
	}
	fmt.Printf("FAILED: virtual time stands still at %v; see the file stacks\n", time.Duration(last)*heartbeat)
}
