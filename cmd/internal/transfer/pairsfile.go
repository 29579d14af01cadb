package transfer

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"iter"
	"os"
	"sync/atomic"

	"github.com/manykv/manykv/internal/records"
	"github.com/manykv/manykv/kv"
)

// PairsFile is an open file of pairs.
type PairsFile struct {
	source string   // the name under which it was opened
	name   string   // for errors
	file   *os.File // nil: standard input
	info   os.FileInfo
	read   atomic.Int64 // bytes so far
	from   io.Reader
	input  records.Options

	metadata int64    // pairs read so far that have metadata
	repeated *repeats // in an import
}

// OpenPairs opens a file of pairs, or Stdin for "-". The caller closes it.
func (c Config) OpenPairs(name string) (*PairsFile, error) {
	if name == "-" {
		return &PairsFile{source: name, name: "standard input", from: c.Stdin, input: c.Input, repeated: newRepeats()}, nil
	}
	f, err := os.Open(name)
	if err != nil {
		return nil, fmt.Errorf("file of pairs: %w", err)
	}
	info, err := f.Stat()
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return &PairsFile{source: name, name: name, file: f, info: info, from: f, input: c.Input, repeated: newRepeats()}, nil
}

func (f *PairsFile) Read(b []byte) (int, error) {
	n, err := f.from.Read(b)
	f.read.Add(int64(n))
	return n, err
}

// size returns the file's size, or 0 if unknown, as for a pipe.
func (f *PairsFile) size() int64 {
	if f.info == nil || !f.info.Mode().IsRegular() {
		return 0
	}
	return f.info.Size()
}

// CheckFirst returns an error if the first pair is invalid, so that no bucket is created for such a
// file. It consumes no input.
func (f *PairsFile) CheckFirst() (err error) {
	if f.from, err = CheckFirst(f.from, f.input); err != nil {
		return fmt.Errorf("%s: %w", f.name, err)
	}
	f.read.Store(0)
	return nil
}

// Close ends reading.
func (f *PairsFile) Close() {
	if f.file != nil {
		_ = f.file.Close() // it was only read from
	}
}

// pairs yields the file's pairs. Errors name the file and the line.
func (f *PairsFile) pairs() iter.Seq2[records.Record, error] {
	return func(yield func(records.Record, error) bool) {
		for record, err := range ReadPairs(f, f.input) {
			if err != nil {
				err = fmt.Errorf("%s: %w", f.name, err)
			}
			if record.Metadata {
				f.metadata++
			}
			if !yield(record, err) {
				return
			}
		}
	}
}

// ReadPairs yields the pairs of an input up to the first that exceeds the limits. Errors
// name the line.
func ReadPairs(r io.Reader, o records.Options) iter.Seq2[records.Record, error] {
	limits := kv.Limits{}.WithDefaults()
	return func(yield func(records.Record, error) bool) {
		for record, err := range records.Pairs(r, o) {
			if err == nil {
				if err = checkPair(limits, record.Key, int64(len(record.Value))); err != nil {
					err = fmt.Errorf("line %d: %w", record.Line, err)
				}
			}
			if !yield(record, err) || err != nil {
				return
			}
		}
	}
}

// CheckFirst checks the first pair of an input, if any, and returns a reader for the whole input.
func CheckFirst(r io.Reader, o records.Options) (io.Reader, error) {
	var read bytes.Buffer
	for _, err := range ReadPairs(io.TeeReader(r, &read), o) {
		if err != nil {
			return nil, err
		}
		break
	}
	return io.MultiReader(&read, r), nil
}
