package pebblefs

import (
	"path/filepath"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/manykv/manykv/internal/testkit"
)

func TestWriteBackAvoidsPebblesFullSync(t *testing.T) {
	disk := &hintFS{FS: vfs.Default}
	f, err := WriteBack(disk).Create(filepath.Join(t.TempDir(), "1.sst"), vfs.WriteCategoryUnspecified)
	testkit.Must(t, err)
	defer f.Close()
	_, err = f.Write(make([]byte, tableChunk))
	testkit.Must(t, err)
	if full, err := f.SyncTo(tableChunk); full || err != nil || len(disk.ends) > 0 {
		t.Errorf("got a full sync: %t, %v, and %d calls of Pebble's SyncTo; want none", full, err, len(disk.ends))
	}
}
