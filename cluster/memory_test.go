package cluster

import (
	"errors"
	"math"
	"regexp"
	"strconv"
	"testing"

	"github.com/manykv/manykv/internal/testkit"
)

func TestSharesFitAndGrowWithMemory(t *testing.T) {
	t.Parallel()
	sizes := func(p MemoryPlan) []int64 {
		return []int64{p.CacheBytes, p.ValueCacheBytes, p.WriteBufferBytes, p.EventBytes, p.RequestBytes, p.GoLimit}
	}
	var before MemoryPlan
	for memory := int64(MinMemory); memory < 4<<40; memory += memory / 16 {
		c := Config{Memory: memory}
		testkit.Must(t, c.checkMemory())
		p := c.MemoryPlan()
		if heap := p.CacheBytes + p.WriteBufferBytes + p.EventBytes + p.RequestBytes; heap >= p.GoLimit || p.GoLimit+p.ValueCacheBytes >= memory {
			t.Errorf("%+v does not fit into %d", p, memory)
		}
		for i, size := range sizes(p) {
			if size < max(sizes(before)[i], MinCacheBytes) {
				t.Errorf("memory %d: got %+v, but %+v with less", memory, p, before)
			}
		}
		before = p
	}
}

func TestExplicitSizesWin(t *testing.T) {
	t.Parallel()
	for _, memory := range []int64{0, gib, 64 * gib} {
		p := Config{Memory: memory, CacheBytes: 1 * mib, ValueCacheBytes: 2 * mib, WriteBufferBytes: 3 * mib, EventBytes: 4 * mib, RequestBytes: 5 * mib}.MemoryPlan()
		if want := (MemoryPlan{1 * mib, 2 * mib, 3 * mib, 4 * mib, 5 * mib, p.GoLimit}); p != want {
			t.Errorf("memory %d: got %+v, want %+v", memory, p, want)
		}
	}
	plain := Config{Memory: 8 * gib}.MemoryPlan()
	c := Config{Memory: 8 * gib, CacheBytes: plain.CacheBytes + gib}
	testkit.Must(t, c.checkMemory())
	if p := c.MemoryPlan(); p.ValueCacheBytes > plain.ValueCacheBytes-gib {
		t.Errorf("a block cache that is 1 GiB larger changes the value cache from %d to %d", plain.ValueCacheBytes, p.ValueCacheBytes)
	}
}

func TestSizesAreFixedWithoutMemory(t *testing.T) {
	t.Parallel()
	want := MemoryPlan{DefaultCacheBytes, DefaultValueCacheBytes, DefaultWriteBufferBytes, DefaultEventBytes, defaultRequestBytes, 0}
	if got := (Config{}).MemoryPlan(); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestTheErrorNamesEnoughMemory(t *testing.T) {
	t.Parallel()
	for _, c := range []Config{{Memory: -1}, {Memory: MinMemory - 1}, {Memory: gib, ValueCacheBytes: gib}, {Memory: gib, WriteBufferBytes: 8 * gib}} {
		wrong, ok := errors.AsType[*ConfigError](c.checkMemory())
		if !ok || wrong.Field != "Memory" {
			t.Fatalf("%+v: got %v, want an error about Memory", c.MemoryPlan(), wrong)
		}
		minMiB, err := strconv.ParseInt(regexp.MustCompile(`(\d+)MiB`).FindStringSubmatch(wrong.Says)[1], 10, 64)
		testkit.Must(t, err)
		c.Memory = minMiB * mib
		testkit.Must(t, c.checkMemory())
	}
	if (Config{Memory: gib, CacheBytes: math.MaxInt64, WriteBufferBytes: math.MaxInt64}).checkMemory() == nil {
		t.Error("sizes whose sum overflows fit into 1 GiB")
	}
}

func TestOldReadsLeaveTheHitRate(t *testing.T) {
	t.Parallel()
	var r recentReads
	total := cacheReads{misses: 1000}
	for range recentSteps {
		if got := r.since(total); got != total {
			t.Fatalf("in the first minute: got %+v, want %+v", got, total)
		}
		r.sample(total)
		total.hits += 10
	}
	if got, want := r.since(total), (cacheReads{hits: 10 * uint64(recentSteps)}); got != want {
		t.Errorf("after a minute: got %+v, want %+v", got, want)
	}
}
