package raftlog

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// BenchmarkAppend appends one entry per call, one caller per shard.
func BenchmarkAppend(b *testing.B) {
	for _, store := range []string{StoreWAL, StoreBolt} {
		for _, shards := range []int{1, 6, 16} {
			for _, size := range []int{256, 25 << 10} {
				b.Run(fmt.Sprintf("%s/shards=%d/bytes=%d", store, shards, size), func(b *testing.B) {
					benchmarkAppend(b, Config{Store: store}, shards, size)
				})
			}
		}
	}
}

// BenchmarkGather compares waiting for other callers with hardly waiting.
func BenchmarkGather(b *testing.B) {
	for _, gather := range []time.Duration{1, defaultGather} {
		for _, shards := range []int{1, 6, 16} {
			b.Run(fmt.Sprintf("gather=%v/shards=%d", gather, shards), func(b *testing.B) {
				benchmarkAppend(b, Config{Gather: gather}, shards, 4<<10)
			})
		}
	}
}

func benchmarkAppend(b *testing.B, cfg Config, shards, size int) {
	cfg.Dir, cfg.Fatal = b.TempDir(), noFatal(b)
	var syncing time.Duration
	cfg.Committed = func(_ int, took time.Duration) { syncing += took }
	l, err := Open(cfg)
	if err != nil {
		b.Fatal(err)
	}
	b.SetBytes(int64(size))
	b.ReportAllocs()
	b.ResetTimer()
	var wg sync.WaitGroup
	for shard := range shards {
		s := l.Shard(uint32(shard))
		calls := (b.N + shard) / shards
		wg.Go(func() {
			data := make([]byte, size)
			for i := range calls {
				if err := s.StoreLog(&raft.Log{Index: uint64(i + 1), Term: 1, Data: data}); err != nil {
					b.Error(err)
					return
				}
			}
		})
	}
	wg.Wait()
	b.StopTimer()
	if commits := float64(commits(l)); commits > 0 {
		b.ReportMetric(float64(l.Stats().Entries)/commits, "entries/commit")
		b.ReportMetric(float64(syncing.Microseconds())/commits, "sync-µs")
	}
	mustClose(b, l)
}

func BenchmarkCheck(b *testing.B) {
	for _, store := range []string{StoreWAL, StoreBolt} {
		b.Run(store, func(b *testing.B) {
			l, err := Open(Config{Dir: b.TempDir(), Store: store})
			if err != nil {
				b.Fatal(err)
			}
			defer mustClose(b, l)
			for index := range uint64(300) {
				mustStore(b, l.Shard(1), run(1, 1+index, 1, 26<<10)) // a batch of 100 small pairs
			}
			b.SetBytes(l.Stats().Journal)
			for b.Loop() {
				if err := l.Check(0, func(_ uint64, _ int64, damage error) error { return damage }); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
