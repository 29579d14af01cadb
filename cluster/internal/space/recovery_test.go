package space

import (
	"slices"
	"testing"
	"time"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/sharding"
)

// turn is one call of Recovery.Next: what has happened during the last step, and the next action.
type turn struct {
	seconds int // how long the last step took
	outcome Outcome
	freed   int64 // MiB
	change  func(*Facts)
	want    Action
}

func play(t *testing.T, f Facts, turns []turn) {
	t.Helper()
	f.Now = time.Unix(1, 0)
	r := NewRecovery(16*mib, f.Free)
	for i, turn := range turns {
		f.Now = f.Now.Add(time.Duration(turn.seconds) * time.Second)
		f.Outcome = turn.outcome
		f.Free += turn.freed * mib
		if turn.change != nil {
			turn.change(&f)
		}
		var step Step
		r, step = r.Next(f)
		if step.Action != turn.want {
			t.Fatalf("turn %d: got %+v, want action %d", i, step, turn.want)
		}
	}
}

func TestStepsOfAStartWithoutRoom(t *testing.T) {
	for name, turns := range map[string][]turn{
		"the journal frees enough": {{freed: 9, want: OpenShards}},
		"compactions continue until the logs fit": {
			{want: CompactUntilFree}, {freed: 8, want: CompactUntilFree}, {freed: 1, want: OpenShards},
		},
		"room to apply the logs spares the replicas": {{freed: 7, want: CompactUntilFree}, {want: OpenShards}},
		"only one replica starts over": {
			{want: CompactUntilFree}, {want: StartOver}, {want: Wait}, {want: StartOver},
			{outcome: Freed, want: CompactUntilFree}, {want: OpenShards},
		},
		"the second node waits 70 s for a majority": {
			{want: CompactUntilFree}, {seconds: 20, want: StartOver}, {want: Wait},
			{seconds: 69, want: StartOver}, {want: Wait}, {seconds: 1, want: OpenPassive},
			{seconds: 59, want: StartOver}, {want: Wait}, {seconds: 1, want: OpenShards},
		},
		"a voting node drops a replica": {
			{want: CompactUntilFree}, {want: StartOver}, {want: Wait}, {seconds: 70, want: OpenPassive},
			{want: StartOver}, {outcome: Freed, want: CompactUntilFree}, {want: OpenShards},
		},
		"free space that no compaction fits into spares no replica": {
			{freed: 7, want: CompactUntilFree}, {change: func(f *Facts) { f.Cramped = true }, want: StartOver},
		},
		"two nodes have no replica to spare": {
			{want: CompactUntilFree}, {change: func(f *Facts) { f.Nodes = 2 }, want: OpenShards},
		},
		"an error stops the node": {{outcome: Failed, want: Stop}},
	} {
		t.Run(name, func(t *testing.T) {
			f := Facts{Disk: coordinator.DiskExhausted, Free: mib, LogBytes: 2 * mib, Nodes: 3, Rank: 1}
			play(t, f, append([]turn{{want: TruncateJournal}}, turns...))
		})
	}
}

func TestStepsWhileServing(t *testing.T) {
	ok := func(f *Facts) { f.Disk, f.Trouble = coordinator.DiskOK, false }
	low := func(f *Facts) { f.Disk = coordinator.DiskLow }
	full := func(f *Facts) { f.Disk = coordinator.DiskFull }
	trouble := func(f *Facts) { f.Trouble = true }
	for name, turns := range map[string][]turn{
		"reclaiming takes a fifth of the time": {
			{want: Reclaim}, {seconds: 10, outcome: Freed, want: Wait},
			{seconds: 39, want: Wait}, {seconds: 1, want: Reclaim},
		},
		"a low disk does not rest": {
			{want: Reclaim}, {seconds: 10, outcome: Freed, want: Wait}, {change: low, want: Reclaim},
			{seconds: 10, outcome: Freed, change: ok, want: Wait}, {want: Reclaim},
		},
		"a full disk compacts everything for a fifth of the time": {
			{change: full, want: TruncateJournal}, {want: CompactAll}, {seconds: 10, want: Reclaim}, {want: Wait},
			{seconds: 39, want: TruncateJournal}, {want: Reclaim}, {want: Wait},
			{seconds: 1, want: TruncateJournal}, {want: CompactAll},
		},
		"a compaction without room escalates, and is repeated": {
			{change: full, want: TruncateJournal}, {change: trouble, want: CompactAll},
			{seconds: 20, outcome: NoRoom, want: EndTransfers}, {want: StartOver}, {want: Wait},
			{want: TruncateJournal}, {want: CompactAll}, {outcome: Failed, want: Wait},
		},
		"replicas start over after 20 s, then every 10 s": {
			{change: trouble, want: Reclaim}, {seconds: 19, want: Wait},
			{seconds: 1, want: Reclaim}, {want: StartOver}, {outcome: Freed, want: Wait},
			{seconds: 9, want: Reclaim}, {want: Wait},
			{seconds: 1, want: Reclaim}, {want: StartOver}, {outcome: Failed, want: Stop},
		},
		"trouble that has passed does not count": {
			{change: trouble, want: Reclaim}, {seconds: 19, change: ok, want: Wait},
			{change: trouble, want: Reclaim}, {seconds: 19, want: Wait},
		},
	} {
		t.Run(name, func(t *testing.T) {
			play(t, Facts{Disk: coordinator.DiskOK, Free: 6 * mib}, append([]turn{{want: OpenShards}}, turns...))
		})
	}
}

func TestWhichReplicasStartOver(t *testing.T) {
	for name, c := range map[string]struct {
		replicas []Replica // shard, condition, its size, its peer's size
		deficit  int64
		want     []sharding.Shard
	}{
		"the largest gain first": {[]Replica{{1, Paused, 9, 8}, {2, Paused, 9, 2}}, 8, []sharding.Shard{2, 1}},
		"too little gain":        {[]Replica{{1, Paused, 9, 8}, {2, Paused, 9, 2}}, 9, nil},
		"another has grown":      {[]Replica{{1, Paused, 9, 2}, {2, Paused, 2, 9}}, 1, nil},
		"healthy":                {[]Replica{{1, Healthy, 9, 2}}, 0, nil},
		"paused without a gain":  {[]Replica{{1, Paused, 9, 9}}, 0, nil},
		"a snapshot fits alone":  {[]Replica{{1, SnapshotTooLarge, 7, 9}}, -2, []sharding.Shard{1}},
		"unknown sizes":          {[]Replica{{1, SnapshotTooLarge, 0, 0}}, -2, nil},
		"one at a time":          {[]Replica{{1, Paused, 9, 2}, {2, Rebuilding, 0, 1}}, 0, nil},
		"unusable":               {[]Replica{{1, Unusable, 0, 0}, {2, Unusable, 5, 9}}, 9, []sharding.Shard{2, 1}},
	} {
		var got []sharding.Shard
		for _, r := range Candidates(c.replicas, c.deficit) {
			got = append(got, r.Shard)
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}

// If the logs took most of the free space, new TTLs would leave no room for the compaction that frees their old copies.
func TestAStartMakesRoomForLongLogs(t *testing.T) {
	for _, free := range []int64{5 * mib, 11 * mib} {
		f := Facts{Free: free, LogBytes: 8 * mib, Nodes: 3}
		play(t, f, []turn{{want: TruncateJournal}, {want: CompactUntilFree}, {want: StartOver}})
		play(t, f, []turn{
			{want: TruncateJournal}, {want: CompactUntilFree}, {freed: 14 - free/mib, want: CompactUntilFree}, {want: OpenShards},
		})
	}
}

func TestALongCompactionDoesNotDelayStartingOver(t *testing.T) {
	r := Recovery{state: serving, last: CompactAll}
	for round, want := range []bool{false, false, false, false, true, false, true} {
		var got bool
		r, got = r.During(Facts{Now: time.Unix(1, 0).Add(time.Duration(round) * RoundPause), Trouble: true})
		if got != want {
			t.Errorf("round %d: starts over: %t, want %t", round, got, want)
		}
	}
}

func TestEachNodeKeepsAnotherShardClosed(t *testing.T) {
	for shard, closed := range map[sharding.Shard]sharding.NodeID{1: "n2", 2: "n4", 3: "n1"} {
		g := &sharding.Group{Shard: shard, Replicas: []sharding.NodeID{"n4", "n1", "n2"}}
		for _, node := range g.Replicas {
			if got := Votes(g, node); got != (node != closed) {
				t.Errorf("%s votes in shard %d: %t, want all but %s to vote", node, shard, got, closed)
			}
		}
	}
}
