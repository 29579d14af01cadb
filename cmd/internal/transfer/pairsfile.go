package transfer

import (
	"bytes"
	"fmt"
	"hash/maphash"
	"io"
	"iter"
	"os"
	"sync/atomic"

	"github.com/manykv/manykv/internal/records"
	"github.com/manykv/manykv/internal/records/parquet"
	"github.com/manykv/manykv/kv"
)

// PairsFile is an open file of pairs, or a directory of Parquet files.
type PairsFile struct {
	source string   // the name under which it was opened
	name   string   // for errors; "" leaves it out
	file   *os.File // nil: standard input
	info   os.FileInfo
	read   atomic.Int64 // bytes so far
	from   io.Reader
	input  records.Options
	redis  bool // CheckFirst has found a dump of Redis

	// For Parquet, table replaces from.
	table func(records.Options) iter.Seq2[records.Record, error]
	rows  int64
	parts *tree // nil unless the source is a directory
	bytes int64 // the size of a regular file or of all parts; 0 if unknown, as for a pipe
}

// OpenPairs opens a file of pairs, a directory of Parquet files, or Stdin for "-". The caller closes it.
func (c Config) OpenPairs(name string) (*PairsFile, error) {
	f := &PairsFile{source: name, name: "standard input", from: c.Stdin, input: c.Input}
	var err error
	if name != "-" {
		if f.file, err = os.Open(name); err != nil {
			return nil, fmt.Errorf("file of pairs: %w", err)
		}
		f.name, f.from = name, f.file
		f.info, err = f.file.Stat()
	}
	switch {
	case err != nil:
	case f.info != nil && f.info.IsDir():
		err = f.openTable(c.Follow)
	default:
		if f.info != nil && f.info.Mode().IsRegular() {
			f.bytes = f.info.Size()
		}
		err = f.openParquet()
	}
	if err != nil {
		f.Close()
		return nil, f.named(err)
	}
	return f, nil
}

// named adds the file's name to an error.
func (f *PairsFile) named(err error) error {
	if err == nil || f.name == "" {
		return err
	}
	return fmt.Errorf("%s: %w", f.name, err)
}

// openParquet sets table if the input is a regular file in the Parquet format.
func (f *PairsFile) openParquet() error {
	r, format := f.from, f.input.Format
	if stdin, ok := r.(interface{ Source() io.Reader }); ok { // see wait.Interruptible
		r = stdin.Source()
	}
	file, ok := r.(*os.File)
	if !ok {
		return nil
	}
	info, err := file.Stat()
	if err == nil && info.Mode().IsRegular() {
		if all := io.NewSectionReader(file, 0, info.Size()); format == records.Parquet || format == "" && parquet.Detect(all) {
			table, err := parquet.Open(all)
			f.table, f.rows = table.Pairs, table.Rows()
			return err
		}
	}
	return err
}

func (f *PairsFile) Read(b []byte) (int, error) {
	n, err := f.from.Read(b)
	f.read.Add(int64(n))
	return n, err
}

// progress returns the progress of an import or a comparison that reads the file.
func (f *PairsFile) progress(what string, done *counter) Progress {
	return Progress{f.read.Load(), f.bytes, what + ": " + done.pairFigures().String()}
}

// CheckFirst returns an error if the first pair is invalid, so that no bucket is created for such a
// file. It consumes no input.
func (f *PairsFile) CheckFirst(limits kv.Limits) (err error) {
	if f.table == nil {
		f.from = records.Sticky(f.from) // reading ahead may meet an error after the first pair
	}
	var read bytes.Buffer
	ahead := &PairsFile{name: f.name, from: io.TeeReader(f.from, &read), input: f.input, table: f.table}
	ahead.input.Warn = nil // the second reading warns
	var first records.Record
	for first, err = range ahead.pairs(limits) {
		break
	}
	if f.table == nil {
		f.from = io.MultiReader(&read, f.from)
	}
	f.redis = first.Format == records.RedisDump
	return err
}

// IsRedisDump reports whether CheckFirst has found a dump of Redis.
func (f *PairsFile) IsRedisDump() bool { return f.redis }

// Close ends reading.
func (f *PairsFile) Close() {
	if f.file != nil {
		_ = f.file.Close() // it was only read from
	}
	if f.parts != nil {
		f.parts.close()
	}
}

// pairs yields the file's pairs up to the first that exceeds the limits, or repeats a key that must be unique.
// Errors name the file and the line.
func (f *PairsFile) pairs(limits kv.Limits) iter.Seq2[records.Record, error] {
	pairs := records.Pairs(f, f.input)
	if f.table != nil {
		pairs = f.table(f.input)
	}
	return func(yield func(records.Record, error) bool) {
		rows := 0.0
		keys := uniqueKeys{&f.input, maphash.MakeSeed(), make(map[uint64]int)}
		for record, err := range pairs {
			fits := false
			if err == nil {
				fits, err = f.checkSize(limits, &record)
				if fits && wantsUniqueKeys(&f.input, record.Format) {
					err = keys.add(&record)
				}
				if err != nil {
					err = fmt.Errorf("%s: %w", span(&record, &record), err)
				}
			}
			if f.table != nil { // it is not read in order
				rows++
				f.read.Store(int64(float64(f.bytes) * min(1, rows/float64(max(1, f.rows)))))
			}
			if err == nil && !fits {
				continue
			}
			if !yield(record, f.named(err)) || err != nil {
				return
			}
		}
	}
}

// checkSize reports whether a pair is within the limits. If not, it refuses the pair, or warns that it is left out.
func (f *PairsFile) checkSize(limits kv.Limits, r *records.Record) (fits bool, err error) {
	err = checkPair(limits, r.Key, int64(len(r.Value)))
	switch {
	case err == nil:
		return true, nil
	case !f.input.Accepts(records.Skipped):
		return false, fmt.Errorf("%w; to leave it out, use --accept %s", err, records.Skipped)
	case f.input.Warn != nil:
		f.input.Warn(fmt.Sprintf("left out: %s: %v", span(r, r), err))
	}
	return false, nil
}

// ReadPairs yields the pairs of an input up to the first that exceeds the limits. Errors
// name the line.
func (c Config) ReadPairs(r io.Reader, o records.Options) iter.Seq2[records.Record, error] {
	f := &PairsFile{from: r, input: o}
	if err := f.openParquet(); err != nil {
		return func(yield func(records.Record, error) bool) { yield(records.Record{}, err) }
	}
	return f.pairs(c.Limits)
}

// CheckFirst checks the first pair of an input, if any, and returns a reader for the whole input.
func (c Config) CheckFirst(r io.Reader, o records.Options) (io.Reader, error) {
	f := &PairsFile{from: r, input: o}
	err := f.openParquet()
	if err == nil {
		err = f.CheckFirst(c.Limits)
	}
	return f.from, err
}
