package nodesim

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"github.com/manykv/manykv/internal/host/diskspace"
	"github.com/manykv/manykv/jepsen/throttle"
)

const (
	defaultDiskBytes = 1 << 30
	// While more than plentyBytes are free, a disk adds up its files only every measureEvery. Doing so for each
	// of the node's questions would take much of a run's time.
	plentyBytes, measureEvery = defaultDiskBytes / 2, 10 * time.Second
)

// Disk holds a node's data directory. The files are real, but its size and its faults are simulated.
type Disk struct {
	node *Node

	mu         sync.Mutex // guards the fields below
	copies     int        // how often the directory has moved
	size       int64
	occupied   int64 // the bytes of other programs
	used       int64 // the bytes of the node, when they were measured
	measured   time.Time
	syncTime   time.Duration
	stallEnd   time.Time       // until when all syncs wait
	queued     time.Duration   // how long the last request took because of the limits
	queue      *throttle.Queue // nil: no limits
	readFaults map[*readFault]struct{}
	unsynced   []*unsyncedFile
	stalls     map[Files]time.Time // until when the syncs of such files wait
}

func newDisk(n *Node) *Disk {
	return &Disk{node: n, size: defaultDiskBytes, readFaults: make(map[*readFault]struct{}), stalls: make(map[Files]time.Time)}
}

// Dir returns the data directory. Its path changes whenever a process ends abruptly.
func (d *Disk) Dir() string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.dir()
}

func (d *Disk) dir() string { return filepath.Join(d.node.c.dir, fmt.Sprint(d.node, ".", d.copies)) }

// moveToCopy continues with a copy of the directory, and leaves the original to a dead process.
func (d *Disk) moveToCopy() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	original := d.dir()
	d.copies++
	if err := os.CopyFS(d.dir(), os.DirFS(original)); err != nil {
		return err
	}
	return d.moveUnsynced(original)
}

// Wipe empties the disk. No process may run.
func (d *Disk) Wipe() {
	d.node.c.noteFault("%s gets an empty disk", d.node)
	d.node.c.Must(os.RemoveAll(d.Dir()))
}

// Resize sets the size of the disk, which is 1 GiB at first.
func (d *Disk) Resize(bytes int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.size = bytes
}

// Occupy sets how much space other programs use. They get no more than is free.
func (d *Disk) Occupy(bytes int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.measure()
	d.occupied = max(min(bytes, d.size-d.used), 0)
	d.node.c.noteFault("other programs leave %s %d KiB of its disk", d.node, d.free()>>10)
}

// Free returns the free space.
func (d *Disk) Free() int64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.measure()
	return d.free()
}

func (d *Disk) free() int64 { return max(d.size-d.occupied-d.used, 0) }

func (d *Disk) measure() {
	d.used, d.measured = 0, time.Now()
	_ = filepath.Walk(d.dir(), func(_ string, info fs.FileInfo, err error) error {
		if err == nil && !info.IsDir() { // the node may have just deleted it
			d.used += info.Size()
		}
		return nil
	})
}

// SlowDown sets how long each sync of the journal and of the votes takes.
func (d *Disk) SlowDown(syncTime time.Duration) {
	d.node.c.noteFault("syncs on %s take %v", d.node, syncTime)
	d.mu.Lock()
	defer d.mu.Unlock()
	d.syncTime = syncTime
}

// Stall lets no sync of the journal or of the votes end for a while.
func (d *Disk) Stall(length time.Duration) {
	d.node.c.noteFault("syncs on %s stall for %v", d.node, length)
	d.mu.Lock()
	defer d.mu.Unlock()
	if end := time.Now().Add(length); end.After(d.stallEnd) {
		d.stallEnd = end
	}
}

func (d *Disk) isStalled() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return time.Now().Before(d.stallEnd) || time.Now().Before(d.stalls[Journal])
}

// syncDuration returns how long a sync takes, apart from stalls.
func (d *Disk) syncDuration() time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.syncTime + d.queued
}

// Throttle gives the disk the limits of a cloud volume. A file's writes count when it is synced, and reads of tables
// and of the journal count as if there were no page cache. Only the syncs of those files wait, though. Reads
// just delay later syncs, because the store reads while it holds a sync.Mutex, so waiting would stop virtual time.
func (d *Disk) Throttle(limits throttle.Limits) {
	d.node.c.noteFault("the disk of %s gets the limits %+v", d.node, limits)
	d.mu.Lock()
	defer d.mu.Unlock()
	d.queue = throttle.NewQueue(limits)
}

// mount is the simhost.Disk of one process. A dead process meets no faults, so that it can shut down.
type mount struct {
	disk    *Disk
	process *process
}

func (m mount) Usage(string) (diskspace.Usage, error) {
	d := m.disk
	d.mu.Lock()
	defer d.mu.Unlock()
	if m.process.dead.Load() {
		return diskspace.Usage{Size: d.size, Free: d.size}, nil
	}
	if d.free() < plentyBytes || time.Since(d.measured) > measureEvery {
		d.measure()
	}
	return diskspace.Usage{Device: d.node.Name, Size: d.size, Free: d.free()}, nil
}

func (m mount) BeforeGrow(bytes int64) error {
	usage, err := m.Usage("")
	if usage.Free < bytes {
		return os.NewSyscallError("write", syscall.ENOSPC)
	}
	return err
}

func (m mount) BeforeSync() {
	m.disk.mu.Lock()
	syncTime := m.disk.syncTime + max(0, time.Until(m.disk.stallEnd))
	m.disk.mu.Unlock()
	if !m.process.dead.Load() {
		time.Sleep(syncTime)
	}
	time.Sleep(m.request(0))
}

// request counts a request against the disk's limits, and returns how long it takes.
func (m mount) request(bytes int) time.Duration {
	m.disk.mu.Lock()
	defer m.disk.mu.Unlock()
	if m.disk.queue == nil || m.process.dead.Load() {
		return 0
	}
	m.disk.queued = m.disk.queue.Add(time.Now(), bytes)
	return m.disk.queued
}

func (m mount) BeforeRead(path string, offset int64, bytes int) error {
	m.request(bytes) // see Throttle
	m.disk.mu.Lock()
	defer m.disk.mu.Unlock()
	for f := range m.disk.readFaults {
		if f.hits(path, offset, bytes) && !m.process.dead.Load() {
			return &fs.PathError{Op: "read", Path: path, Err: syscall.EIO}
		}
	}
	return nil
}
