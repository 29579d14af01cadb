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
	cfg := Config{Stats: &stats, Limits: kv.Limits{BatchKeys: 5}}
	p := newPuppet(t, cfg, Process{Open: NewMemory(kv.Limits{}).Open}, plainOpen, set, list, getMany, casNew, current, swap)
	p.do(plainOpen, "b", resultAt)
	p.do(set, 1, "a", "1", resultAt)
	p.do(set, 1, "b", "2", resultAt)
	p.do(list, 1, 0, 0, 0, resultAt)
	p.do(getMany, 1, 0x1000, 3, resultAt)
	p.do(getMany, 1, 0x1000, 6, resultAt)
	p.expect("too many keys", 1, caseOther)
	p.do(casNew, 1, "a", resultAt)
	p.do(current, 2, resultAt)
	p.do(swap, 2, "3", resultAt)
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
