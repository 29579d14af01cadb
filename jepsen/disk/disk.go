//go:build linux

package disk

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
)

const (
	// liveDir and durableDir are the folders of a store.
	liveDir, durableDir = "live", "durable"
	// flipStream separates the random numbers of FlipBits from those of power cuts, whose streams
	// are numbered by cut and file, both below it.
	flipStream = 1 << 63
	cutShift   = 40
)

var (
	// ErrUnavailable: this machine or user cannot mount the disk. The error says what is
	// missing. Tests should be skipped then.
	ErrUnavailable = errors.New("disk: not available")
	// ErrClosed: the disk was closed, or a power cut failed.
	ErrClosed = errors.New("disk: closed")
)

// Config configures a disk.
type Config struct {
	// Mount is an existing directory, on which the disk is mounted.
	Mount string
	// Store is the directory that holds the data. It must be outside Mount, and empty or
	// missing. It needs up to twice the space of the files on the disk. Close deletes its
	// content.
	Store string
	// Seed determines all random choices; 0 is a valid seed.
	Seed uint64
	// Limit is the size of the disk in bytes, see [Disk.SetLimit]; 0: limited only by the
	// file system of Store.
	Limit int64
}

// validate checks the configuration and makes its paths absolute.
func (c *Config) validate() error {
	if c.Mount == "" || c.Store == "" {
		return fmt.Errorf("disk: Mount is %q and Store is %q, want two directories", c.Mount, c.Store)
	}
	if c.Limit < 0 {
		return fmt.Errorf("disk: Limit is %d, want 0 (none) or more", c.Limit)
	}
	for _, path := range []*string{&c.Mount, &c.Store} {
		abs, err := filepath.Abs(*path)
		if err != nil {
			return fmt.Errorf("disk: %s: %w", *path, err)
		}
		*path = abs
	}
	if strings.HasPrefix(c.Store+"/", c.Mount+"/") {
		// Serving the mount would wait for itself.
		return fmt.Errorf("disk: Store %s is below Mount %s, want it elsewhere", c.Store, c.Mount)
	}
	return nil
}

// Disk is a mounted file system. Its methods may be called by several goroutines.
type Disk struct {
	cfg    Config
	vol    *volume
	faults faults

	// life is held while the mount is used or changed, and locked before all other
	// locks. PowerCut and Close stop the faults before they lock it, so that no holder
	// waits for a blocked operation.
	life   sync.Mutex
	closed bool
	mount  *mount // nil: closed, or a power cut failed
	cuts   uint64
	flips  *rand.Rand

	noted atomic.Pointer[error] // see note
}

// Open mounts an empty disk.
func Open(cfg Config) (*Disk, error) {
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	if err := checkMount(cfg.Mount); err != nil {
		return nil, err
	}
	if err := makeStore(cfg.Store); err != nil {
		return nil, err
	}
	d := &Disk{cfg: cfg, vol: newVolume(cfg.Store, cfg.Limit), flips: rand.New(rand.NewPCG(cfg.Seed, flipStream))}
	d.faults.init()
	m, err := newMount(cfg.Mount, newServing(d))
	if err != nil {
		return nil, errors.Join(fmt.Errorf("disk: %w", err), removeStore(cfg.Store))
	}
	d.mount = m
	return d, nil
}

// makeStore makes the folders of the store.
func makeStore(store string) error {
	if err := os.MkdirAll(store, 0o700); err != nil {
		return fmt.Errorf("disk: store: %w", err)
	}
	if there, err := os.ReadDir(store); err != nil || len(there) > 0 {
		return errors.Join(fmt.Errorf("disk: store %s has %d entries, want an empty directory", store, len(there)), err)
	}
	for _, dir := range []string{liveDir, durableDir} {
		if err := os.Mkdir(filepath.Join(store, dir), 0o700); err != nil {
			return fmt.Errorf("disk: store: %w", err)
		}
	}
	return nil
}

// removeStore removes the folders of the store.
func removeStore(store string) error {
	return errors.Join(os.RemoveAll(filepath.Join(store, liveDir)), os.RemoveAll(filepath.Join(store, durableDir)))
}

// PowerCut discards data that is not durable, as the package's documentation promises,
// and mounts the disk again. The programs that used the disk should be dead: others get
// ENOTCONN for all their files. Faults remain set, but the operations that they block
// fail. After an error, the disk can only be closed.
func (d *Disk) PowerCut() (Lost, error) {
	d.faults.stop()
	defer d.faults.resume()
	d.life.Lock()
	defer d.life.Unlock()
	if d.mount == nil {
		return Lost{}, ErrClosed
	}
	if err := d.mount.abort(); err != nil {
		return Lost{}, fmt.Errorf("disk: power cut: %w", err)
	}
	d.mount = nil
	d.cuts++
	cut := d.cuts << cutShift
	lost, err := d.vol.cut(func(ino uint64) *rand.Rand { return rand.New(rand.NewPCG(d.cfg.Seed, cut|ino)) })
	if err != nil {
		return lost, fmt.Errorf("disk: %w", err)
	}
	if d.mount, err = newMount(d.cfg.Mount, newServing(d)); err != nil {
		return lost, fmt.Errorf("disk: after a power cut: %w", err)
	}
	return lost, nil
}

// SetFault adds a fault. Faults apply to an operation in the order in which they were set,
// until one makes it fail.
func (d *Disk) SetFault(f Fault) error {
	if err := f.validate(); err != nil {
		return err
	}
	d.faults.add(f)
	if f.On&OnRead == 0 {
		return nil
	}
	d.life.Lock()
	defer d.life.Unlock()
	if d.mount == nil {
		return ErrClosed
	}
	for _, n := range d.vol.files(f.Match) {
		if err := d.mount.dropCache(n.ino, 0, -1); err != nil {
			return fmt.Errorf("disk: fault on reads: %w", err)
		}
	}
	return nil
}

// SetLimit sets the size of the disk; 0 means no limit. Existing files stay, even if they exceed it. A file uses
// its size in blocks of 4 KiB, holes included, plus one block; a directory uses one block. When the disk is
// full, programs get ENOSPC or a short write.
func (d *Disk) SetLimit(bytes int64) error {
	if bytes < 0 {
		return fmt.Errorf("disk: limit of %d bytes, want 0 (none) or more", bytes)
	}
	d.vol.space.setLimit(bytes)
	return nil
}

// SetOccupied sets how much of a disk with a limit is not free although no file uses it, as if another program
// had filled it. Power cuts don't change that.
func (d *Disk) SetOccupied(bytes int64) { d.vol.space.setOccupied(bytes) }

// Stats are figures about the disk.
type Stats struct {
	Faults int64 // operations that were delayed, held or failed by faults, since Open
	Used   int64 // bytes, as SetLimit counts them
}

// Stats returns the current figures.
func (d *Disk) Stats() Stats {
	used, _, _ := d.vol.space.state()
	return Stats{Faults: d.faults.hit.Load(), Used: used}
}

// ClearFaults removes all faults, including a limit set by SetLimit, and resumes the
// operations that they block or delay.
func (d *Disk) ClearFaults() {
	d.faults.clear()
	d.vol.space.setLimit(d.cfg.Limit)
}

// note records the first error of the store that no operation can return, such as one
// from closing a file. Close returns it.
func (d *Disk) note(err error) {
	if err != nil {
		d.noted.CompareAndSwap(nil, &err)
	}
}

// Close unmounts the disk, even if programs have files open, and deletes the store.
// It can be called again.
func (d *Disk) Close() error {
	d.faults.stop()
	d.life.Lock()
	defer d.life.Unlock()
	if d.closed {
		return nil // the store may be another disk's by now
	}
	d.closed = true
	var err error
	if d.mount != nil {
		err = d.mount.abort()
		d.mount = nil
	}
	if noted := d.noted.Swap(nil); noted != nil {
		err = errors.Join(err, *noted)
	}
	if err := errors.Join(err, d.vol.close(), removeStore(d.cfg.Store)); err != nil {
		return fmt.Errorf("disk: close: %w", err)
	}
	return nil
}
