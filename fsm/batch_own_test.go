package fsm

import (
	"testing"
	"time"

	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/internal/testkit"
)

func TestAReaderOfOwnRowsFindsThoseThatLeaveTheBuffer(t *testing.T) {
	s := newSweptShard(t, openMem(t))
	testkit.Must(t, s.set(1, time.Second, "a"))
	batch := &rowBatch{data: s.d}
	defer batch.closeCursor()
	found := func(key string) bool {
		row, err := batch.Own(layout.ExpiryKey(s.d.keyspace(), s.d.Due(), 1, []byte(key)))
		testkit.Must(t, err)
		return row != nil
	}
	if !found("a") || found("b") { // the second lookup opens an iterator
		t.Fatal("want only the row of a")
	}
	testkit.Must(t, s.d.Drain())
	if !found("a") {
		t.Error("the row is missing after it has moved to Pebble")
	}
}
