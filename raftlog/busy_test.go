package raftlog

import (
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/internal/testkit"
)

// slowJournal takes a second for each record.
type slowJournal struct{ memJournal }

func (j slowJournal) StoreLog(e *raft.Log) error {
	time.Sleep(time.Second)
	return j.memJournal.StoreLog(e)
}

func TestCarryingWaitsForBusyShardsTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const shards, maxCommits = 32, 5
		l := startTiny(t, Config{Fatal: noFatal(t)}, slowJournal{newMemJournal()})
		defer mustClose(t, l)
		l.commitBytes = maxCommitBytes
		var writers sync.WaitGroup
		defer writers.Wait()
		var stop atomic.Bool
		defer stop.Store(true)
		for shard := range uint32(shards) {
			writers.Go(func() {
				for index := uint64(1); !stop.Load(); index++ {
					if err := l.Shard(shard).StoreLog(&raft.Log{Index: index, Term: 1}); err != nil {
						t.Error(err)
						return
					}
					time.Sleep(time.Duration(shard%2) * time.Millisecond) // so that neighbours use different records
				}
			})
		}
		time.Sleep(3500 * time.Millisecond)
		records, err := l.tally()
		testkit.Must(t, err)
		before := l.LastRecord()
		carried, err := l.carry(records.first, records.live)
		testkit.Must(t, err)
		if got := l.LastRecord() - before; got > maxCommits || carried == 0 {
			t.Errorf("carrying %d bytes took %d commits, want at most %d", carried, got, maxCommits)
		}
	})
}

func TestAStarvedCommitterYieldsOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for delay, want := range map[time.Duration]int{time.Microsecond: wakeYields, 50 * time.Millisecond: 1} {
			got := 0
			yieldAfterWaking(func() {
				got++
				time.Sleep(delay)
			})
			if got != want {
				t.Errorf("got %d yields of %v, want %d", got, delay, want)
			}
		}
	})
}
