package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// Fields of /proc/PID/stat, counted from the one after the name; see proc_pid_stat(5).
const statGroup, statUserTime, statChildrenSystemTime = 2, 11, 14

// cpuTime returns the CPU time of some process groups. It includes finished children, such as those that rewrite
// Valkey's log.
func cpuTime(groups []int) (total time.Duration, err error) {
	const tick = 10 * time.Millisecond // the unit of the times, whatever the kernel's own clock
	files, err := filepath.Glob("/proc/[0-9]*/stat")
	if err != nil {
		return 0, err
	}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ESRCH) {
			continue // it has ended
		}
		if err != nil {
			return 0, err
		}
		fields := strings.Fields(string(text[strings.LastIndexByte(string(text), ')')+1:])) // a name may have spaces
		if !slices.ContainsFunc(groups, func(group int) bool { return fields[statGroup] == strconv.Itoa(group) }) {
			continue
		}
		for at := statUserTime; at <= statChildrenSystemTime; at++ {
			ticks, err := strconv.Atoi(fields[at])
			if err != nil {
				return 0, fmt.Errorf("%s: %w", file, err)
			}
			total += time.Duration(ticks) * tick
		}
	}
	return total, nil
}

// processCPU returns the CPU time that each process has used so far. It is faster and more precise than
// cpuTime, but leaves out children.
func processCPU(pids []int) ([]time.Duration, error) {
	times := make([]time.Duration, len(pids))
	for i, pid := range pids {
		const schedulerClock = 2
		clock := int32(^pid<<3 | schedulerClock) // as clock_getcpuclockid(3) computes it
		var t unix.Timespec
		if err := unix.ClockGettime(clock, &t); err != nil {
			return nil, fmt.Errorf("CPU time of process %d: %w", pid, err)
		}
		times[i] = time.Duration(t.Nano())
	}
	return times, nil
}

// bytes returns the sum of a figure of all processes, such as read_bytes in /proc/PID/io or VmRSS in
// /proc/PID/status.
func (p *processes) bytes(file, name string) (sum float64, err error) {
	for _, pid := range p.pids() {
		path := fmt.Sprintf("/proc/%d/%s", pid, file)
		text, err := os.ReadFile(path)
		if err != nil {
			return 0, err
		}
		_, line, _ := strings.Cut("\n"+string(text), "\n"+name+":")
		line, _, _ = strings.Cut(line, "\n")
		number, inKiB := strings.CutSuffix(strings.TrimSpace(line), " kB")
		n, err := strconv.ParseFloat(number, 64)
		if err != nil {
			return 0, fmt.Errorf("%s in %s: %w", name, path, err)
		}
		if inKiB {
			n *= 1 << 10
		}
		sum += n
	}
	return sum, nil
}

// A store is quiet when, in quietTime, each node uses less than quietCPU and writes less than quietBytes on average.
// Idle nodes use a few percent of a core, and the kernel may count a megabyte for a few of their small writes. A
// compaction that waits for the disk writes much more.
const (
	quietTime  = time.Second
	quietCPU   = quietTime / 10
	quietBytes = 2 << 20
	// quietAfterWrites outlasts the 3 to 4 s after which an idle manykv node starts to compact.
	quietAfterWrites = 5 * quietTime
)

// awaitIdle waits until the store's processes and their children have finished their background work.
func (s *subject) awaitIdle(ctx context.Context) error { return s.awaitQuiet(ctx, quietAfterWrites) }

// awaitQuiet waits until the store has been quiet for d, or until --settle has passed.
func (s *subject) awaitQuiet(ctx context.Context, d time.Duration) error {
	_, quiet, err := s.cpuUntilQuiet(ctx, d, s.o.settle)
	if err == nil && !quiet {
		progress("%-7s is still busy after %v and may disturb the next measurement: raise --settle", s.name, s.o.settle)
	}
	return err
}

// cpuUntilQuiet waits until the processes have been quiet for d, or until they have been busy for limit. It returns
// the CPU time that they and their children had used when they were last busy.
func (p *processes) cpuUntilQuiet(ctx context.Context, d, limit time.Duration) (used time.Duration, quiet bool, err error) {
	var lastCPU, busyFor time.Duration
	var lastWritten float64
	for start, first := time.Now(), true; ; first = false {
		cpu, err := cpuTime(p.pids())
		if err != nil {
			return 0, false, err
		}
		written, err := p.bytes("io", "write_bytes")
		if err != nil {
			return 0, false, err
		}
		if first || (cpu-lastCPU).Abs() >= quietCPU*time.Duration(len(p.all)) || written-lastWritten >= quietBytes*float64(len(p.all)) {
			busyFor, used = time.Since(start), cpu
		}
		quiet = time.Since(start)-busyFor >= d
		if quiet || busyFor >= limit {
			return used, quiet, nil
		}
		lastCPU, lastWritten = cpu, written
		if err := pause(ctx, quietTime); err != nil {
			return 0, false, err
		}
	}
}

// eachTable calls do with each table file of Pebble or RocksDB below dir. It skips files that a
// compaction deletes meanwhile.
func eachTable(dir string, do func(*os.File) error) error {
	return filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		if ext := filepath.Ext(path); err == nil && (ext == ".sst" || ext == ".blob") {
			var f *os.File
			if f, err = os.Open(path); err == nil {
				err = errors.Join(do(f), f.Close())
			}
		}
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return err
	})
}

// cacheFile reads a file into the page cache.
func cacheFile(f *os.File) error {
	_, err := io.Copy(io.Discard, f)
	return err
}

// evictFile drops a file from the page cache.
func evictFile(f *os.File) error { return unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED) }
