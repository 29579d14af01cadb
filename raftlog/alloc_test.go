//go:build !race

package raftlog

import (
	"testing"

	"github.com/manykv/manykv/internal/testkit"
)

func TestAnAppendAllocatesOneCopyOfItsEntry(t *testing.T) {
	const size = 100_000
	l, err := Open(Config{Dir: t.TempDir(), Fatal: noFatal(t)})
	testkit.Must(t, err)
	defer mustClose(t, l)
	e := entryOf(1, 0, 1, size)
	got := testkit.BytesPerRun(20, func() {
		e.Index++
		testkit.Must(t, l.Shard(1).StoreLog(e))
	})
	if want := size * 5 / 4; got > want { // the copy is the record, which the cache keeps
		t.Errorf("got %d bytes for an entry of %d, want at most %d", got, size, want)
	}
}
