package pebblefs

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// recordedFile records the sizes of writes, and how many there were at the last sync.
type recordedFile struct {
	vfs.File
	content bytes.Buffer
	writes  []int
	synced  int
	err     error // what writes return
}

func (f *recordedFile) Write(b []byte) (int, error) {
	f.writes = append(f.writes, len(b))
	f.content.Write(b)
	return len(b), f.err
}

func (f *recordedFile) Sync() error     { f.synced = len(f.writes); return nil }
func (f *recordedFile) SyncData() error { return f.Sync() }
func (f *recordedFile) Close() error    { return f.Sync() }

func TestTablesAreWrittenInChunks(t *testing.T) {
	content := make([]byte, 3*tableChunk+5)
	_, _ = rand.NewChaCha8([32]byte{}).Read(content) // cannot fail
	for name, end := range map[string]func(vfs.File) error{"Sync": vfs.File.Sync, "SyncData": vfs.File.SyncData, "Close": vfs.File.Close} {
		for _, each := range []int{4097, tableChunk, len(content)} {
			disk := &recordedFile{}
			f := &chunkedFile{File: disk, admit: func(int, bool) error { return nil }}
			for b := range slices.Chunk(content, each) {
				if n, err := f.Write(b); n != len(b) || err != nil {
					t.Fatalf("got %d, %v, want %d", n, err, len(b))
				}
			}
			want := []int{tableChunk, tableChunk, tableChunk, 5}
			if err := end(f); err != nil || !slices.Equal(disk.writes, want) || disk.synced != len(want) || !bytes.Equal(disk.content.Bytes(), content) {
				t.Errorf("%s after writes of %d bytes: got %v, writes of %v, %d synced, want the content in %v", name, each, err, disk.writes, disk.synced, want)
			}
		}
		for _, size := range []int{5, tableChunk + 5} {
			disk := &recordedFile{err: io.ErrShortWrite}
			f := &chunkedFile{File: disk, admit: func(int, bool) error { return nil }}
			_, _ = f.Write(content[:size]) // the end must fail in any case
			disk.err = map[int]error{5: disk.err}[size]
			if err := end(f); !errors.Is(err, io.ErrShortWrite) || len(disk.writes) != 1 {
				t.Errorf("%s after a failed write of %d bytes: got %v after %d writes, want its error", name, size, err, len(disk.writes))
			}
		}
	}
}
