//go:build linux

package disk

import (
	"errors"
	"fmt"
	"path"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/manykv/manykv/jepsen/throttle"
)

// On is a set of kinds of operations that a fault affects.
type On uint8

// The kinds of operations.
const (
	// OnRead: reads that the page cache does not serve. SetFault drops the cached pages of
	// the affected files. If readahead fails, the kernel reads again, so a program may not
	// notice a single failure.
	OnRead On = 1 << iota
	// OnWrite: writes, truncations and allocations of files. A write(2) of more than
	// 1 MiB is several.
	OnWrite
	// OnSync: fsync, fdatasync and msync of files and directories, and writes to
	// files opened with O_SYNC or O_DSYNC.
	OnSync
	// OnNames: creating, linking, renaming and removing files and directories.
	OnNames

	onAll = OnRead | OnWrite | OnSync | OnNames
)

// Fault is a fault of the disk, which lasts until ClearFaults. It first delays an
// operation by Delay and Throttle, then blocks it if Hang is set, then makes it fail with Err.
//
// After a failed sync, the file's data behaves as on Linux ("fsyncgate"): readers see it,
// but it is not durable, and later syncs succeed without making it durable. Blocks that are
// written again, even in part, become durable with the next sync. Sizes, truncations and
// operations on names become durable with the next successful sync.
type Fault struct {
	On On // the affected operations, at least one kind
	// Match is a pattern of package path. Without a slash, it matches the names of files
	// and directories in any directory; with a slash, it matches whole paths below the
	// mount. The mount itself is ".". A rename matches by the old path. Empty: all.
	Match string
	// First limits the fault to that many operations; 0: no limit.
	First int

	Delay time.Duration
	// Throttle makes the affected operations share the limits of a volume. A read counts with its size, and a
	// sync with the file's unsynced blocks. Other operations transfer no bytes.
	Throttle throttle.Limits
	// Hang blocks operations until ClearFaults, when they continue, or until PowerCut or
	// Close, when they fail. Signals do not interrupt them, not even SIGKILL: a killed
	// process stays until then.
	Hang bool
	// Err is the error of the operations, such as syscall.EIO or syscall.ENOSPC; 0: they succeed.
	Err syscall.Errno
}

// validate checks the fault.
func (f *Fault) validate() error {
	switch {
	case f.On == 0 || f.On&^onAll != 0:
		return fmt.Errorf("disk: fault on kinds of operations %#b, want some of %#b", f.On, onAll)
	case f.First < 0:
		return fmt.Errorf("disk: fault on the first %d operations, want 0 (all) or more", f.First)
	case f.Delay < 0:
		return fmt.Errorf("disk: fault with a delay of %s, want 0 or more", f.Delay)
	case f.Delay == 0 && f.Throttle == throttle.Limits{} && !f.Hang && f.Err == 0:
		return errors.New("disk: fault without Delay, Throttle, Hang or Err")
	}
	return checkPattern(f.Match)
}

// checkPattern checks a pattern.
func checkPattern(pattern string) error {
	if _, err := path.Match(pattern, ""); err != nil {
		return fmt.Errorf("disk: pattern %q: %w", pattern, err)
	}
	return nil
}

// matches reports whether a path matches a valid pattern, see [Fault].
func matches(pattern, name string) bool {
	if pattern == "" {
		return true
	}
	if !strings.Contains(pattern, "/") {
		name = path.Base(name)
	}
	ok, _ := path.Match(pattern, name) // checked by checkPattern
	return ok
}

// faults holds the faults that are set.
type faults struct {
	mu    sync.Mutex // held to change the set
	stops int        // calls of stop without one of resume
	now   atomic.Pointer[faultSet]
	hit   atomic.Int64 // operations that were delayed, held or failed
}

// faultSet is immutable, except for its channels and counters.
type faultSet struct {
	list    []*setFault
	cleared chan struct{} // closed when the faults are cleared: operations go on
	stopped chan struct{} // closed when the disk goes away: operations fail
}

// setFault is a fault, with the number of operations that it may still affect.
type setFault struct {
	Fault
	left  atomic.Int64 // used if First > 0
	queue *throttle.Queue
}

// init makes the set empty.
func (f *faults) init() {
	f.now.Store(&faultSet{cleared: make(chan struct{}), stopped: make(chan struct{})})
}

// add puts a valid fault into the set.
func (f *faults) add(fault Fault) {
	f.mu.Lock()
	defer f.mu.Unlock()
	s := &setFault{Fault: fault, queue: throttle.NewQueue(fault.Throttle)}
	s.left.Store(int64(fault.First))
	old := f.now.Load()
	list := append(append([]*setFault(nil), old.list...), s)
	f.now.Store(&faultSet{list: list, cleared: old.cleared, stopped: old.stopped})
}

// clear removes all faults and resumes the operations that they block.
func (f *faults) clear() {
	f.mu.Lock()
	defer f.mu.Unlock()
	old := f.now.Load()
	f.now.Store(&faultSet{cleared: make(chan struct{}), stopped: old.stopped})
	close(old.cleared)
}

// stop makes blocked operations fail, and later ones that would be blocked, until resume.
func (f *faults) stop() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.stops++
	if f.stops == 1 {
		close(f.now.Load().stopped)
	}
}

// resume undoes one stop.
func (f *faults) resume() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.stops--
	if f.stops > 0 {
		return
	}
	old := f.now.Load()
	f.now.Store(&faultSet{list: old.list, cleared: old.cleared, stopped: make(chan struct{})})
}

// strike applies the faults to an operation, which may block it, and returns its error. It calls
// path only if there are faults.
func (f *faults) strike(on On, bytes int, path func() string) syscall.Errno {
	set := f.now.Load()
	if len(set.list) == 0 {
		return 0
	}
	name := path()
	for _, s := range set.list {
		if s.On&on == 0 || !matches(s.Match, name) || s.First > 0 && s.left.Add(-1) < 0 {
			continue
		}
		f.hit.Add(1)
		if errno := s.strike(set, bytes); errno != 0 {
			return errno
		}
	}
	return 0
}

// strike applies the fault to an operation.
func (s *setFault) strike(set *faultSet, bytes int) syscall.Errno {
	if delay := s.Delay + s.queue.Add(time.Now(), bytes); delay > 0 {
		timer := time.NewTimer(delay)
		defer timer.Stop()
		select {
		case <-timer.C:
		case <-set.cleared:
			return 0
		case <-set.stopped:
			return syscall.EIO
		}
	}
	if s.Hang {
		select {
		case <-set.cleared:
			return 0
		case <-set.stopped:
			return syscall.EIO
		}
	}
	return s.Err
}
