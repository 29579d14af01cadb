package transfer

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"

	"github.com/manykv/manykv/internal/host/durable"
	"github.com/manykv/manykv/internal/records"
)

// partFile is the Part of an export to a file of pairs.
type partFile struct {
	*Part
	whole int64 // bytes up to the last mark
}

// beginPart creates the partial file of an export, or truncates an existing one.
func beginPart(final string, from origin) (*partFile, error) {
	p, err := OpenPart(final, os.O_CREATE, privateFile)
	if err != nil {
		return nil, err
	}
	f := &partFile{Part: p}
	f.makePrivate()
	if err := errors.Join(f.cut(0), f.saveOrigin(from)); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// fewPairs is the number of pairs below which a partial file is rewritten: so few pairs may be in
// the bucket's order by chance. 100 are not, because they have more permutations than the universe
// has atoms.
const fewPairs = 100

// resumePart opens the partial file of an interrupted export and returns the cursor from which to
// resume. hash is the hash by which the bucket is ordered. If the file does not match that order,
// or was started with another origin, it is rejected and left unchanged.
func resumePart(final string, from origin, hash func(key string) uint64) (*partFile, uint64, error) {
	p, err := OpenPart(final, 0, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, 0, fmt.Errorf("no partial export to resume; start one without --resume: %w", err)
	}
	if err != nil {
		return nil, 0, err
	}
	f := &partFile{Part: p}
	left, err := f.read(hash)
	switch {
	case err != nil:
	case left.pairs < fewPairs:
		left = leftover{}
		err = errors.Join(f.cut(0), f.saveOrigin(from))
	default:
		if err = f.checkOrigin(from); err == nil {
			err = f.cut(left.end)
		}
	}
	if err != nil {
		return nil, 0, errors.Join(err, f.Close())
	}
	f.makePrivate()
	return f, left.hash, nil
}

// makePrivate sets the mode of a file that may have existed. It ignores errors, because file systems
// without modes, such as FAT, refuse the change.
func (f *partFile) makePrivate() { _ = f.Chmod(privateFile) }

// leftover describes the content of a partial file. Pairs with the last hash may be missing.
type leftover struct {
	pairs int
	hash  uint64 // the last hash
	end   int64  // end of the pairs before that hash
}

// read checks that the file holds pairs in the order of their hashes. It ignores an
// incomplete last line.
func (f *partFile) read(hash func(key string) uint64) (leftover, error) {
	var left leftover
	size, err := f.wholeLines()
	if err != nil {
		return left, err
	}
	key, begins := "", int64(0)
	for pair, err := range records.Pairs(io.NewSectionReader(f.File, 0, size), records.Options{Format: records.NDJSON}) {
		if err == nil && pair.Line != left.pairs+1 {
			err = fmt.Errorf("line %d is empty", left.pairs+1)
		}
		if err != nil {
			return left, fmt.Errorf("%s is not a partial export: %w", f.Name(), err)
		}
		h := hash(pair.Key)
		if left.pairs > 0 && (h < left.hash || pair.Key == key) {
			return left, fmt.Errorf("%s does not match the bucket: key %q on line %d is out of order; without --resume the export starts over",
				f.Name(), pair.Key, pair.Line)
		}
		if left.pairs == 0 || h > left.hash {
			left.hash, left.end = h, begins
		}
		key, begins = pair.Key, pair.Offset
		left.pairs++
	}
	return left, nil
}

// wholeLines returns the offset after the last complete line.
func (f *partFile) wholeLines() (int64, error) {
	end, err := f.Seek(0, io.SeekEnd)
	chunk := make([]byte, 1<<16)
	for err == nil && end > 0 {
		chunk = chunk[:min(end, int64(len(chunk)))]
		end -= int64(len(chunk))
		if _, err = f.ReadAt(chunk, end); err == nil {
			if i := bytes.LastIndexByte(chunk, '\n'); i >= 0 {
				return end + int64(i) + 1, nil
			}
		}
	}
	return 0, err
}

// cut truncates the file to end, where writing then continues.
func (f *partFile) cut(end int64) error {
	f.whole = end
	_, err := f.Seek(end, io.SeekStart)
	return errors.Join(f.Truncate(end), err)
}

// origin is what an export reads. It must be stored, because the pairs show neither which keys were omitted, nor that a
// recovered cluster, whose buckets keep their order, has lost some of them.
type origin struct {
	Bucket string // see BucketID
	Prefix string
}

// originName returns the name of the file that stores the origin.
func (f *partFile) originName() string { return f.Name() + ".origin" }

// saveOrigin stores the origin of an export that has no pairs yet.
func (f *partFile) saveOrigin(o origin) error {
	return durable.Replace(f.originName(), f.originName()+".new", []byte(o.Bucket+"\n"+o.Prefix), privateFile)
}

func (f *partFile) removeOrigin() error { return ignoreMissing(os.Remove(f.originName())) }

// checkOrigin returns an error if the export was started with another origin.
func (f *partFile) checkOrigin(o origin) error {
	saved, err := os.ReadFile(f.originName())
	if ignoreMissing(err) != nil {
		return err
	}

	switch bucket, prefix, _ := strings.Cut(string(saved), "\n"); {
	case bucket != o.Bucket:
		return fmt.Errorf("%s does not match the bucket: it was begun with another cluster or other contents, or %s is missing; "+
			"without --resume the export starts over", f.Name(), f.originName())
	case prefix != o.Prefix:
		return fmt.Errorf("%s was begun with --prefix %q, and this is --prefix %q; without --resume the export starts over", f.Name(), prefix, o.Prefix)
	}
	return nil
}

// mark records that everything written so far is consistent.
func (f *partFile) mark() error {
	end, err := f.Seek(0, io.SeekCurrent)
	if err == nil {
		f.whole = end
	}
	return err
}

// keep truncates the file to the last mark and closes it, to be resumed later.
func (f *partFile) keep() error {
	return errors.Join(f.Truncate(f.whole), f.Sync(), f.Close())
}

// discard closes and removes the file.
func (f *partFile) discard() error {
	return errors.Join(f.removeOrigin(), f.Close(), os.Remove(f.Name()))
}

// complete gives the file its final name and removes the origin.
func (f *partFile) complete() error {
	if err := f.Complete(); err != nil {
		return err
	}
	return f.removeOrigin()
}
