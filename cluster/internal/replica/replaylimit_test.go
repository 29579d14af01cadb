package replica

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/transport/raftnet"
)

// withEmptyEntries gives a new replica a log that ends at an index.
func withEmptyEntries(t *testing.T, r *Replica, last uint64) {
	t.Helper()
	testkit.Must(t, errors.Join(r.prepareVotingStatus(), r.prepareLog()))
	var entries []*raft.Log
	for index := uint64(2); index <= last; index++ {
		entries = append(entries, &raft.Log{Index: index, Term: 1})
	}
	testkit.Must(t, r.logs.StoreLogs(entries))
}

func TestAStartSkipsOnlyEntriesThatAreDurableInTheStore(t *testing.T) {
	t.Parallel()
	const stored, last = 2 * minSkippedEntries, 4 * minSkippedEntries
	s, r := alone(t)
	withEmptyEntries(t, r, last)
	r.data.Apply([]fsm.Entry{{Index: stored, Term: 1}})
	testkit.Must(t, s.cfg.Store.Flush())
	check := func(when string) {
		t.Helper()
		awaitLeads(t, r)
		first, err := r.logs.FirstIndex()
		testkit.Must(t, err)
		if covered, _ := r.snapshots.Covered(); covered != stored || first != 1 {
			t.Errorf("%s: Raft began after entry %d of a log from %d, want %d and 1", when, covered, first, stored)
		}
	}
	testkit.Must(t, s.add(r))
	check("the first start")
	testkit.Must(t, errors.Join(r.Close(), r.Open()))
	check("a restart of Raft")
	testkit.Must(t, s.remove(r.shard))
	r = s.lone(&r.group, r.data)
	testkit.Must(t, s.add(r))
	check("a new replica with the same machine")
}

func TestManySmallEntriesTruncateAJournalThatIsNotFull(t *testing.T) {
	t.Parallel()
	s, r := alone(t)
	s.cfg.JournalBytes = 16 << 20
	withEmptyEntries(t, r, replayEntries)
	testkit.Must(t, s.add(r))
	// The limit is drawn below replayEntries, so a compactor that started earlier could act before the last entry.
	awaitLeads(t, r)
	testkit.Must(t, r.raft.Load().Barrier(0).Error())
	var compactor sync.WaitGroup
	defer compactor.Wait()
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	compactor.Go(func() { s.Compact(ctx) })
	testkit.Await(t, "a truncation", func() bool { return s.cfg.Logs.Stats().Reclaimed > 0 })
	if covered, _ := r.snapshots.Covered(); covered < replayEntries {
		t.Errorf("the snapshot ends at entry %d, want %d or more", covered, replayEntries)
	}
	if live := s.cfg.Logs.Stats().Live; live < s.tailBytes()*99/100 {
		t.Errorf("the tail has %d bytes, want %d", live, s.tailBytes())
	}
}

func TestKeysMakeSnapshotsDueAfterAPause(t *testing.T) {
	t.Parallel()
	s, r := alone(t)
	batch := codec.AppendDelete(nil, codec.Origin{}, 1, slices.Repeat([]string{"key"}, 100))
	r.machine = brokenMachine{} // only the count matters
	s.applyUnlessHalted(r, []fsm.Entry{{Index: 1, Command: batch}, {Index: 2, Command: codec.AppendBundle(nil, [][]byte{batch, batch})}})
	limit := replayLimit{entries: 250 / entryCost, keysFrom: time.Now().Add(time.Hour)}
	during := s.exceeds(limit)
	limit.keysFrom = time.Now()
	after := s.exceeds(limit)
	testkit.Must(t, s.takeSnapshots(t.Context()))
	if again := s.exceeds(limit); during || !after || again {
		t.Errorf("due during the pause: %t, after it: %t, after snapshots: %t; want only the second", during, after, again)
	}
}

func TestAnEarlySnapshotLeavesTheLogForAnAbsentMember(t *testing.T) {
	t.Parallel()
	const last = 1000
	s, r := alone(t)
	s.cfg.JournalBytes = 4 << 10
	s.cfg.Peers.(*fakePeers).running = errors.New("no answer")
	absent := raftnet.Address("absent", 1)
	r.servers.Servers = append(r.servers.Servers, raft.Server{Suffrage: raft.Nonvoter, ID: raft.ServerID(absent), Address: absent})
	withEmptyEntries(t, r, last)
	testkit.Must(t, s.add(r))
	awaitLeads(t, r)
	trimmed, err := s.snapshotEarly(t.Context())
	testkit.Must(t, err)
	first, err := r.logs.FirstIndex()
	testkit.Must(t, err)
	if covered, _ := r.snapshots.Covered(); trimmed || first != 1 || covered < last {
		t.Errorf("got a snapshot at %d and a log from %d (trimmed: %t), want %d or more and the whole log", covered, first, trimmed, last)
	}
}
