// Command host measures the CPU time of a guest's functions in package wasi, with a store in memory, for `bench hosts`.
// It is also built against the source of a release, so it uses only what that exports.
//
// Usage: host COMPONENT MILLISECONDS FUNCTION...
//
// It calls each function repeatedly for that much CPU time, and prints a line with the microseconds of a call and its
// result. The function "request" gets a new instance for each call. The others keep theirs.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"golang.org/x/sys/unix"

	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/wasi"
)

func main() {
	if err := run(context.Background(), os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "host:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, args []string) (err error) {
	if len(args) < 3 {
		return errors.New("usage: host COMPONENT MILLISECONDS FUNCTION")
	}
	binary, err := os.ReadFile(args[0])
	if err != nil {
		return err
	}
	milliseconds, err := strconv.Atoi(args[1])
	if err != nil {
		return err
	}
	host, err := wasi.Open(ctx, wasi.Config{CacheDir: filepath.Join(filepath.Dir(args[0]), "cache")})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, host.Close(ctx)) }()
	guest, err := host.Compile(ctx, binary)
	if err != nil {
		return err
	}
	p := wasi.Process{Open: wasi.NewMemory(kv.Limits{}).Open, Stderr: os.Stderr}
	for _, name := range args[2:] {
		if err := measure(ctx, guest, p, name, time.Duration(milliseconds)*time.Millisecond); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	return nil
}

// measure prints the line of a function.
func measure(ctx context.Context, guest *wasi.Guest, p wasi.Process, name string, d time.Duration) (err error) {
	ctx, cancel := context.WithCancel(ctx) // like the context of a request, it can stop the guest
	defer cancel()
	call := func() (string, error) { return guest.Invoke(ctx, p, name, wasi.ReturnsKnown) }
	if name != "request" {
		var in *wasi.Instance
		if in, err = guest.Instantiate(ctx, p); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, in.Close(ctx)) }()
		call = func() (string, error) { return in.Invoke(ctx, name, wasi.ReturnsKnown) }
	}
	if _, _, err := repeat(call, d/4); err != nil { // warms up
		return err
	}
	each, result, err := repeat(call, d)
	if err == nil {
		fmt.Println(each.Seconds()*1e6, result)
	}
	return err
}

// repeat makes calls for at least d of CPU time. It returns the time of one, and the last result.
func repeat(call func() (string, error), d time.Duration) (each time.Duration, result string, err error) {
	began, err := cpuTime()
	for calls := time.Duration(1); err == nil; calls++ {
		if result, err = call(); err != nil {
			break
		}
		var now time.Duration
		if now, err = cpuTime(); err == nil && now-began >= d {
			return (now - began) / calls, result, nil
		}
	}
	return 0, "", err
}

// cpuTime returns the time of all threads, so that it includes the garbage collector.
func cpuTime() (time.Duration, error) {
	var t unix.Timespec
	err := unix.ClockGettime(unix.CLOCK_PROCESS_CPUTIME_ID, &t)
	return time.Duration(t.Nano()), err
}
