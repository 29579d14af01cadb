package salvage

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"sort"
	"syscall"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/fsm/internal/pebblefs"
)

// allKeys contains the key of every row.
var allKeys = pebble.KeyRange{Start: []byte{0}, End: bytes.Repeat([]byte{0xff}, 5)}

// errKnownDamage replaces the read of a bad block, which may take a failing disk seconds.
var errKnownDamage = errors.New("the block is damaged")

// damage is what is wrong with a file.
type damage struct {
	blocks    map[int64]bool    // the offsets of the bad blocks
	gaps      []pebble.KeyRange // sorted
	unusable  bool              // no row of the file can be trusted
	rows      uint64            // the number of rows in the gaps; unknown if the file is unusable
	readError bool              // the disk has failed a read, which may pass
}

// reader is an open file.
type reader struct {
	*sstable.Reader
	file       *trackedFile
	damage     *damage
	deletions  []rangeDeletion // sorted and disjoint
	closeCache func()
}

// rangeDeletion deletes the rows of its table with lower sequence numbers, and all rows of older tables.
type rangeDeletion struct {
	pebble.KeyRange
	seq pebble.SeqNum
}

// trackedFile remembers its last read. Pebble reads one block at a time, so that identifies the
// block that has caused an error.
type trackedFile struct {
	vfs.File
	bad      map[int64]bool
	lastRead int64
}

func (f *trackedFile) ReadAt(p []byte, offset int64) (int, error) {
	f.lastRead = offset
	if f.bad[offset] {
		return 0, errKnownDamage
	}
	return f.File.ReadAt(p, offset)
}

func (c *Config) open(ctx context.Context, name string, known *damage) (*reader, error) {
	f, err := c.FS.Open(c.FS.PathJoin(c.Dir, name))
	if err != nil {
		return nil, err
	}
	r := &reader{file: &trackedFile{File: pebblefs.CheckedFile(f), bad: known.blocks}, damage: known}
	readable, err := sstable.NewSimpleReadable(r.file)
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	options, cache := c.Options, c.Cache.NewHandle()
	options.CacheOpts.CacheHandle, options.CacheOpts.FileNum = cache, 1 // the handle is only for this file
	r.closeCache = cache.Close
	if r.Reader, err = sstable.NewReader(ctx, readable, options); err != nil {
		cache.Close()
		return nil, errors.Join(err, f.Close())
	}
	if err := r.loadDeletions(ctx); err != nil {
		r.close()
		return nil, err
	}
	return r, nil
}

func (r *reader) close() {
	_ = r.Close() // nothing was written
	r.closeCache()
}

func (r *reader) loadDeletions(ctx context.Context) error {
	it, err := r.NewRawRangeDelIter(ctx, sstable.NoFragmentTransforms, sstable.NoReadEnv)
	if err != nil || it == nil {
		return err
	}
	defer it.Close()
	span, err := it.First()
	for ; span != nil; span, err = it.Next() {
		if !span.Empty() {
			keys := pebble.KeyRange{Start: bytes.Clone(span.Start), End: bytes.Clone(span.End)}
			r.deletions = append(r.deletions, rangeDeletion{keys, span.LargestSeqNum()})
		}
	}
	return err
}

// deletionOf returns the range deletion that contains a key, or nil.
func (r *reader) deletionOf(key []byte) *rangeDeletion {
	i, found := slices.BinarySearchFunc(r.deletions, key, func(d rangeDeletion, key []byte) int { return locate(d.KeyRange, key) })
	if !found {
		return nil
	}
	return &r.deletions[i]
}

func (r *reader) newIter() (sstable.Iterator, error) {
	return r.NewIter(sstable.NoTransforms, nil, nil, sstable.AssertNoBlobHandles)
}

// try returns the error of a new iterator after some moves.
func (r *reader) try(move func(sstable.Iterator)) error {
	it, err := r.newIter()
	if err != nil {
		return err
	}
	move(it)
	return errors.Join(it.Error(), it.Close())
}

// lookUp reads the filter, and then the key's block unless the filter rules the key out.
func (r *reader) lookUp(key []byte) error {
	return r.try(func(it sstable.Iterator) { it.SeekPrefixGE(key, key, 0) })
}

// survey reads a whole file, and returns its damage.
func (c *Config) survey(ctx context.Context, name string) (*damage, error) {
	d := &damage{blocks: make(map[int64]bool)}
	r, err := c.open(ctx, name, d)
	if err != nil {
		d.unusable, d.gaps = true, []pebble.KeyRange{allKeys}
		return d, d.accept(err)
	}
	defer r.close()
	properties, err := r.ReadPropertiesBlock(ctx, nil)
	if err != nil {
		return nil, err
	}
	d.rows = properties.NumEntries - properties.NumRangeDeletions
	for from := allKeys.Start; from != nil; {
		if from, err = r.surveyFrom(ctx, from); err != nil {
			return nil, err
		}
	}
	return d, r.markBad(r.lookUp(allKeys.Start))
}

// accept returns nil if an error is a sign of damage. A lack of permissions or file descriptors is not.
func (d *damage) accept(err error) error {
	code, ofSystem := errors.AsType[syscall.Errno](err)
	switch {
	case !ofSystem || errors.Is(err, fs.ErrNotExist):
	case code == syscall.EIO:
		d.readError = true
	default:
		return err
	}
	return nil
}

// markBad records the block that has caused an error, if there is one.
func (r *reader) markBad(err error) error {
	if err == nil {
		return nil
	}
	r.damage.blocks[r.file.lastRead] = true
	return r.damage.accept(err)
}

// surveyFrom reads up to the next bad block. It returns the key at which to continue, or nil at the end.
func (r *reader) surveyFrom(ctx context.Context, from []byte) ([]byte, error) {
	var last []byte
	failure := r.try(func(it sstable.Iterator) {
		for row := it.SeekGE(from, 0); row != nil && ctx.Err() == nil; row = it.Next() {
			last = append(last[:0], row.K.UserKey...)
			r.damage.rows--
		}
	})
	if err := errors.Join(context.Cause(ctx), r.markBad(failure)); err != nil || failure == nil {
		return nil, err
	}
	if last != nil { // the bad block may have only older versions of this key
		return layout.After(last), nil
	}
	end, err := r.endOfGap(from, r.file.lastRead)
	r.damage.gaps = append(r.damage.gaps, pebble.KeyRange{Start: from, End: end})
	if bytes.Equal(end, allKeys.End) {
		return nil, err
	}
	return end, err
}

// endOfGap returns the first key after start that a seek reaches without a certain bad block. Pebble
// does not expose the keys of a table's index, so it finds the block's last key by bisection, byte by byte.
func (r *reader) endOfGap(start []byte, block int64) (end []byte, err error) {
	beyond := func(key []byte) bool {
		if bytes.Compare(key, start) <= 0 {
			return false
		}
		failure := r.try(func(it sstable.Iterator) { it.SeekGE(key, 0) })
		err = errors.Join(err, r.markBad(failure))
		return failure == nil || r.file.lastRead != block
	}
	if !beyond(allKeys.End) {
		return allKeys.End, err
	}
	var last []byte
	for len(last) <= maxKeyBytes {
		next := sort.Search(1<<8, func(b int) bool { return beyond(append(slices.Clip(last), byte(b))) })
		if next == 0 || err != nil {
			return layout.After(last), err
		}
		last = append(last, byte(next-1))
	}
	return nil, fmt.Errorf("the block at offset %d has no last key", block)
}

// maxKeyBytes is more than the size of any key.
const maxKeyBytes = 1 << 20

// locate compares a range with a key. It returns 0 if the range contains the key.
func locate(r pebble.KeyRange, key []byte) int {
	switch {
	case bytes.Compare(r.End, key) <= 0:
		return -1
	case bytes.Compare(r.Start, key) > 0:
		return 1
	}
	return 0
}
