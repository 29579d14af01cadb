package parquet

import (
	"bytes"
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/manykv/manykv/internal/records"
	"github.com/manykv/manykv/internal/testkit"
)

// faultyFile fails one of the reads that cover the offset of its fault.
type faultyFile struct {
	data  []byte
	fault testkit.Fault
	skip  int // how many such reads succeed first; negative after the failure
}

func (f *faultyFile) ReadAt(b []byte, offset int64) (int, error) {
	if n := f.fault.Offset - int(offset); n >= 0 && n < len(b) {
		f.skip--
		if f.skip == -1 {
			return copy(b[:n], f.data[offset:]), f.fault.Err
		}
	}
	return bytes.NewReader(f.data).ReadAt(b, offset)
}

func TestReadErrorsAndTruncationAreReported(t *testing.T) {
	data := sample(t, "duckdb")
	pairs := func(from io.ReaderAt, size int) (text string, _ error) {
		f, err := Open(io.NewSectionReader(from, 0, int64(size)))
		if err != nil {
			return "", err
		}
		for r, err := range f.Pairs(records.Options{KeyColumn: "id"}) {
			if err != nil {
				return text, err
			}
			text += fmt.Sprintf("%s=%s|", r.Key, r.Value)
		}
		return text, nil
	}
	want, err := pairs(bytes.NewReader(data), len(data))
	testkit.Must(t, err)
	for fault := range testkit.Faults(len(data)) {
		for skip, failed := 0, true; failed; skip++ { // pages are read several times
			file := &faultyFile{data, fault, skip}
			got, err := pairs(file, len(data))
			if !strings.HasPrefix(want, got) || err == nil && got != want {
				t.Fatalf("%v, in read %d: got %q, %v, want %q", fault, skip, got, err, want)
			}
			failed = file.skip < 0
		}
	}
	for size := range data {
		if got, err := pairs(bytes.NewReader(data), size); err == nil || got != "" {
			t.Fatalf("the first %d bytes: got %q, %v, want an error", size, got, err)
		}
	}
}
