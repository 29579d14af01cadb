package wasi

import (
	"maps"
	"testing"

	"github.com/manykv/manykv/kv"
)

// Stats counts the keys that a call passes, even if it is refused, and those that a listing returns.
func TestStatsCountKeys(t *testing.T) {
	var (
		store, atomics = draft2.module("store"), draft2.module("atomics")
		set            = forwarded{store, "[method]bucket.set", words(6), nil}
		list           = forwarded{store, "[method]bucket.list-keys", words(5), nil}
		getMany        = forwarded{draft2.module("batch"), "get-many", words(4), nil}
		casNew         = forwarded{atomics, "[static]cas.new", words(4), nil}
		current        = forwarded{atomics, "[method]cas.current", words(2), nil}
		swap           = forwarded{atomics, "swap", words(4), nil}
		stats          Stats
	)
	const maxKeys = 5
	cfg := Config{Stats: &stats, Limits: kv.Limits{BatchKeys: maxKeys}}
	p := newScriptedGuest(t, cfg, Process{Open: NewMemory(kv.Limits{}).Open}, plainOpen, set, list, getMany, casNew, current, swap)
	const bucket, cas = firstHandle, firstHandle + 1
	const keysAt = 0x1000              // zeroes: a list of empty keys
	const cursorAt, cursorBytes = 0, 0 // unused without a cursor
	p.do(plainOpen, "b", resultAt)
	p.do(set, bucket, "a", "1", resultAt)
	p.do(set, bucket, "b", "2", resultAt)
	p.do(list, bucket, optionNone, cursorAt, cursorBytes, resultAt)
	p.do(getMany, bucket, keysAt, 3, resultAt)
	p.do(getMany, bucket, keysAt, maxKeys+1, resultAt)
	p.expectError("too many keys", caseOther)
	p.do(casNew, bucket, "a", resultAt)
	p.do(current, cas, resultAt)
	p.do(swap, cas, "3", resultAt)
	got := make(map[string]uint64)
	for _, c := range stats.Counts() {
		got[c.Function] = c.Keys
	}
	want := map[string]uint64{
		"store.open": 0, "store.bucket.set": 2, "store.bucket.list-keys": 2, "batch.get-many": 9,
		"atomics.cas.new": 1, "atomics.cas.current": 1, "atomics.swap": 1,
	}
	if !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
