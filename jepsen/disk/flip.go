//go:build linux

package disk

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
)

// Flip is a bit that was flipped.
type Flip struct {
	Path   string // below the mount
	Offset int64
	Bit    uint8 // 0 is the lowest

	ino uint64
}

// FlipBits flips n different bits at random places in the files that match (see
// [Fault]), each byte with the same probability. It flips both live and durable data,
// and readers see the change immediately, even through mappings. If the files have
// fewer than n bits, it returns an error and flips none.
func (d *Disk) FlipBits(match string, n int) ([]Flip, error) {
	return d.flip(match, func() ([]Flip, error) { return d.vol.flip(d.flips, match, n) })
}

// FlipWithin is like FlipBits, but flips one bit in each occurrence of content, which must not be
// empty. It reads each file into memory.
func (d *Disk) FlipWithin(match string, content []byte) ([]Flip, error) {
	return d.flip(match, func() ([]Flip, error) { return d.vol.flipWithin(d.flips, match, content) })
}

// Has reports whether any file matches (see [Fault]).
func (d *Disk) Has(match string) bool {
	d.life.Lock()
	defer d.life.Unlock()
	return len(d.vol.files(match)) > 0
}

// flip calls change, and drops the changed pages from the kernel's cache.
func (d *Disk) flip(match string, change func() ([]Flip, error)) ([]Flip, error) {
	if err := checkPattern(match); err != nil {
		return nil, err
	}
	d.life.Lock()
	defer d.life.Unlock()
	if d.mount == nil {
		return nil, ErrClosed
	}
	flips, err := change()
	if err != nil {
		return flips, fmt.Errorf("disk: flip bits: %w", err)
	}
	for _, flip := range flips {
		if err := d.mount.dropCache(flip.ino, flip.Offset, 1); err != nil {
			return flips, fmt.Errorf("disk: flip bits: %w", err)
		}
	}
	return flips, nil
}

func (v *volume) flip(r *rand.Rand, match string, n int) ([]Flip, error) {
	v.mu.RLock() // keeps the files from being deleted
	defer v.mu.RUnlock()
	nodes := v.filesLocked(match)
	var ends []int64 // where each file ends, as if all were concatenated
	total := int64(0)
	for _, node := range nodes {
		total += node.file.size.Load()
		ends = append(ends, total)
	}
	if n < 0 || int64(n) > 8*total {
		return nil, fmt.Errorf("%d bits in %d files that match %q, with %d bytes", n, len(nodes), match, total)
	}
	var flips []Flip
	for chosen := map[int64]bool{}; len(flips) < n; {
		at := r.Int64N(8 * total)
		if chosen[at] {
			continue
		}
		chosen[at] = true
		i, begin := 0, int64(0)
		for ; ends[i] <= at/8; i++ {
			begin = ends[i]
		}
		flips = append(flips, Flip{Path: v.pathLocked(nodes[i].ino), Offset: at/8 - begin, Bit: uint8(at % 8), ino: nodes[i].ino})
		if err := nodes[i].file.flip(at/8-begin, 1<<(at%8)); err != nil {
			return flips, fmt.Errorf("%s at %d: %w", flips[len(flips)-1].Path, at/8-begin, err)
		}
	}
	return flips, nil
}

func (v *volume) flipWithin(r *rand.Rand, match string, content []byte) (flips []Flip, _ error) {
	v.mu.RLock() // keeps the files from being deleted
	defer v.mu.RUnlock()
	for _, node := range v.filesLocked(match) {
		if node.file.size.Load() == 0 { // the store may have no file for it
			continue
		}
		data, err := os.ReadFile(node.file.livePath)
		if err != nil {
			return flips, err
		}
		for _, rest, found := bytes.Cut(data, content); found; _, rest, found = bytes.Cut(rest, content) {
			offset := len(data) - len(rest) - 1 - r.IntN(len(content))
			flip := Flip{Path: v.pathLocked(node.ino), Offset: int64(offset), Bit: uint8(r.IntN(8)), ino: node.ino}
			if err := node.file.flip(flip.Offset, 1<<flip.Bit); err != nil {
				return flips, fmt.Errorf("%s at %d: %w", flip.Path, flip.Offset, err)
			}
			flips = append(flips, flip)
		}
	}
	return flips, nil
}

// flip flips bits of one byte, live and durable, without making it dirty.
func (f *file) flip(off int64, bits byte) (err error) {
	if err := f.open(); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.close()) }()
	f.mu.Lock()
	defer f.mu.Unlock()
	if off >= f.size.Load() {
		return nil // truncated meanwhile
	}
	if err := flipByte(f.live, off, bits); err != nil {
		return err
	}
	if off >= f.durableSize {
		return nil
	}
	if err := f.openDurable(); err != nil {
		return err
	}
	return flipByte(f.durable, off, bits)
}

func flipByte(f *os.File, off int64, bits byte) error {
	var b [1]byte
	if _, err := f.ReadAt(b[:], off); err != nil {
		return err
	}
	b[0] ^= bits
	_, err := f.WriteAt(b[:], off)
	return err
}
