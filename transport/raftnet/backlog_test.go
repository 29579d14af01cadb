package raftnet

import (
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/transport"
)

const longRoundTrip = 40 * time.Millisecond

// withoutN3 runs a test in which n1 leads all shards, and n3 has yet to start.
func withoutN3(t *testing.T, shards uint32, test func(t *testing.T, c *cluster)) {
	t.Helper()
	inCluster(t, shards, []string{"n3"}, func(t *testing.T, c *cluster) {
		for shard, r := range c.replicas["n1"] {
			c.await("n1 leads", func() bool {
				if l := c.leader(uint32(shard)); l != nil && l != r.raft {
					l.LeadershipTransferToServer(raft.ServerID(server("n1")), server("n1")).Error()
				}
				return r.raft.State() == raft.Leader
			})
		}
		test(t, c)
	})
}

// fill commits count equal commands in a shard.
func (c *cluster) fill(shard uint32, count, size int) {
	c.propose(shard, slices.Repeat([][]byte{make([]byte, size)}, count))
}

// startN3 starts n3 behind a link, once the requests that Raft made before have expired.
func (c *cluster) startN3(roundTrip time.Duration, rate int) {
	time.Sleep(2 * appendTimeout)
	c.shape("n3", []string{"n1", "n2"}, roundTrip, rate)
	c.start("n3", c.open(c.t, "n3").Group)
}

// timeCatchUp returns how long n3 takes from its first entry until it has what n1 has now. It calls each, unless
// that is nil, about once per millisecond.
func (c *cluster) timeCatchUp(each func()) time.Duration {
	c.t.Helper()
	var ends []uint64
	for _, r := range c.replicas["n1"] {
		ends = append(ends, r.raft.LastIndex())
	}
	c.await("n3 has an entry", func() bool {
		return slices.ContainsFunc(c.replicas["n3"], func(r *replica) bool { return r.raft.LastIndex() > 1 })
	})
	began := time.Now()
	for shard, r := range c.replicas["n3"] {
		for ; r.raft.LastIndex() < ends[shard]; time.Sleep(time.Millisecond) {
			if time.Since(began) > 2*time.Minute {
				c.t.Fatalf("shard %d: n3 is at entry %d of %d", shard, r.raft.LastIndex(), ends[shard])
			}
			if each != nil {
				each()
			}
		}
	}
	return time.Since(began)
}

// n3 falls behind without leaving Raft's pipeline, which only proposals drive.
func TestWritesResumeAfterABacklog(t *testing.T) {
	withoutN3(t, 1, func(t *testing.T, c *cluster) {
		c.startN3(2*time.Millisecond, 100<<20)
		c.timeCatchUp(nil)
		time.Sleep(time.Second)
		leader := c.leader(0)
		var last raft.ApplyFuture
		for range 8000 {
			last = leader.Apply([]byte("missed"), 0)
		}
		testkit.Must(t, last.Error())
		c.isolate("n2", lost)
		began := time.Now()
		testkit.Must(t, leader.Apply([]byte("next"), 0).Error())
		if took := time.Since(began); took > 4*commitTimeout {
			t.Errorf("the write waited for %v, want at most %v", took, 4*commitTimeout)
		}
	})
}

func TestSmallEntriesCatchUpOverALongLink(t *testing.T) {
	withoutN3(t, 1, func(t *testing.T, c *cluster) {
		const count = 20_000
		c.fill(0, count, 100)
		c.startN3(longRoundTrip, 100<<20)
		took := c.timeCatchUp(nil)
		perRoundTrip := int(count * longRoundTrip / took)
		t.Logf("%d entries per round trip", perRoundTrip)
		if want := 20 * burst; perRoundTrip < want {
			t.Errorf("got %d entries per round trip, want at least %d", perRoundTrip, want)
		}
		for index := range c.leader(0).LastIndex() {
			var got, want raft.Log
			testkit.Must(t, c.replicas["n3"][0].logs.GetLog(index+1, &got))
			testkit.Must(t, c.replicas["n1"][0].logs.GetLog(index+1, &want))
			if got.Term != want.Term || got.Type != want.Type || !slices.Equal(got.Data, want.Data) {
				t.Fatalf("got %+v, want %+v", got, want)
			}
		}
	})
}

// Whatever the link, backlogs use most of it, and nothing is sent twice.
func TestBacklogsFillTheLink(t *testing.T) {
	testkit.SkipIfShort(t)
	for name, link := range map[string]struct {
		shards, entries int
		roundTrip       time.Duration
		rate            int
	}{
		"long":      {1, 512, longRoundTrip, 64 << 20},
		"short":     {2, 64, time.Millisecond, 100 << 20},
		"slow":      {12, 12, longRoundTrip, 4 << 20},
		"very slow": {12, 6, longRoundTrip, 512 << 10},
	} {
		t.Run(name, func(t *testing.T) {
			withoutN3(t, uint32(link.shards), func(t *testing.T, c *cluster) {
				for shard := range c.shards {
					c.fill(shard, link.entries, burstSize)
				}
				sent := c.countBytes("n3")
				c.startN3(link.roundTrip, link.rate)
				took := c.timeCatchUp(nil)
				missed := int64(link.shards * link.entries * burstSize)
				used := float64(missed) / took.Seconds() / float64(link.rate)
				t.Logf("used %.2f of the link", used)
				if used < 0.8 {
					t.Errorf("used %.2f of the link, want at least 0.8", used)
				}
				if got := sent.Load(); got > missed*101/100 {
					t.Errorf("sent %d bytes, want about %d", got, missed)
				}
			})
		})
	}
}

// countBytes counts what the data queues deliver to a node.
func (w *network) countBytes(node string) *atomic.Int64 {
	sent := new(atomic.Int64)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.tap = func(_, to string, queue transport.Queue, frame []byte) {
		if to == node && queue == transport.QueueData {
			sent.Add(int64(len(frame)))
		}
	}
	return sent
}

// Shard 0 has no backlog, and needs n3 for its writes. The slower catch-up outlasts several windows.
// A whole window may enter an idle link at once, so single writes take a little longer.
func TestBacklogsLeaveRoomForWrites(t *testing.T) {
	testkit.SkipIfShort(t)
	for _, rate := range []int{2 << 20, 32 << 20} {
		withoutN3(t, 5, func(t *testing.T, c *cluster) {
			for shard := range c.shards - 1 {
				c.fill(shard+1, 768, 16<<10)
			}
			c.startN3(longRoundTrip, rate)
			c.await("n3 follows", func() bool { return c.replicas["n3"][0].raft.LastIndex() == c.leader(0).LastIndex() })
			testkit.Must(t, c.replicas["n2"][0].raft.Shutdown().Error())
			var writes []time.Duration
			c.timeCatchUp(func() {
				began := time.Now()
				testkit.Must(t, c.leader(0).Apply([]byte("write"), 0).Error())
				writes = append(writes, time.Since(began))
			})
			slices.Sort(writes)
			got := writes[len(writes)*95/100]
			t.Logf("%d bytes/s: the 95th percentile of %d writes is %v", rate, len(writes), got)
			if got > 3*longRoundTrip {
				t.Errorf("%d bytes/s: the 95th percentile is %v, want at most %v", rate, got, 3*longRoundTrip)
			}
		})
	}
}

func TestBacklogsArriveNoFasterThanTheyAreApplied(t *testing.T) {
	testkit.SkipIfShort(t)
	for shards, limit := range map[uint32]int{1: maxUnappliedBytes + maxAppendBytes, 16: allUnappliedBytes + 16*maxAppendBytes} {
		withoutN3(t, shards, func(t *testing.T, c *cluster) {
			for shard := range shards {
				c.fill(shard, 32, burstSize)
			}
			c.startN3(time.Millisecond, 1<<30)
			for _, r := range c.replicas["n3"] {
				r.fsm.pause.Store(int64(100 * time.Millisecond))
			}
			queued := 0
			c.timeCatchUp(func() {
				sum := 0
				for shard, r := range c.replicas["n3"] {
					applied := max(r.fsm.applied.Load(), c.replicas["n1"][shard].raft.LastIndex()-32)
					sum += max(0, int(r.raft.LastIndex())-int(applied)) * burstSize
				}
				queued = max(queued, sum)
			})
			if queued > limit {
				t.Errorf("%d shards: %d bytes waited to be applied, want at most %d", shards, queued, limit)
			}
			c.await("all is applied", func() bool { return c.nets["n3"].unapplied.Load() == 0 })
		})
	}
}

// slowLog is a log whose syncs take time.
type slowLog struct {
	raft.LogStore
	sync func() time.Duration
}

func (l slowLog) StoreLogs(entries []*raft.Log) error {
	time.Sleep(l.sync())
	return l.LogStore.StoreLogs(entries)
}

// Smaller messages would not make these disks answer sooner.
func TestBacklogsTakeFewSyncs(t *testing.T) {
	const ms = time.Millisecond
	for name, times := range map[string][]time.Duration{"slow": {60 * ms}, "busy": {2 * ms, 5 * ms, 150 * ms, 90 * ms, 200 * ms}} {
		withoutN3(t, 1, func(t *testing.T, c *cluster) {
			c.fill(0, 2048, 8<<10)
			var syncs atomic.Int64
			c.store = func(_ string, r *replica, _ *Group) raft.LogStore {
				return slowLog{r.logs, func() time.Duration { return times[int(syncs.Add(1)-1)%len(times)] }}
			}
			c.startN3(ms, 1<<30)
			c.timeCatchUp(nil)
			t.Logf("%s disk: %d syncs", name, syncs.Load())
			if got, want := syncs.Load(), int64(64); got > want {
				t.Errorf("%s disk: 16 MiB took %d syncs, want at most %d", name, got, want)
			}
		})
	}
}

// hookedLog lets a test interfere with reading ahead.
type hookedLog struct {
	raft.LogStore
	get func(index uint64, e *raft.Log) error
}

func (l hookedLog) GetLog(index uint64, e *raft.Log) error { return l.get(index, e) }

// pendingAppend is a call of n1's Raft to n3, which only has a group, with the first of 100 entries.
type pendingAppend struct {
	*cluster
	leader   *replica
	group    *Group
	args     *raft.AppendEntriesRequest
	first    uint64
	received []*raft.AppendEntriesRequest
	rejects  bool
}

func withPendingAppend(t *testing.T, test func(t *testing.T, o *pendingAppend)) {
	t.Helper()
	withoutN3(t, 1, func(t *testing.T, c *cluster) {
		const shard = 9 // so that n3 gets only the test's requests
		o := &pendingAppend{cluster: c, leader: c.replicas["n1"][0], group: c.nets["n1"].Group(shard), args: beat("n1")}
		defer o.group.Close()
		c.fill(0, 100, 10)
		o.first = o.leader.raft.LastIndex() - 99
		o.args.Term, o.args.PrevLogEntry, o.args.Entries = o.leader.raft.CurrentTerm(), o.first-1, []*raft.Log{{}}
		testkit.Must(t, o.leader.logs.GetLog(o.first, o.args.Entries[0]))
		bind(o.group, o.leader.raft, o.leader.logs)
		n3 := c.open(t, "n3").Group(shard)
		defer n3.Close()
		answerAll(n3, func(command any) (any, error) {
			req := command.(*raft.AppendEntriesRequest)
			o.received = append(o.received, req)
			return &raft.AppendEntriesResponse{RPCHeader: header("n3"), Term: req.Term, Success: !o.rejects}, nil
		})
		test(t, o)
	})
}

// wantSent makes the call. It checks how many entries n3 gets, and that Raft would continue after them.
func (o *pendingAppend) wantSent(want int) {
	o.t.Helper()
	var resp raft.AppendEntriesResponse
	testkit.Must(o.t, o.group.AppendEntries("", server("n3"), o.args, &resp))
	synctest.Wait()
	got, counted := 0, 0
	for _, req := range o.received {
		got += len(req.Entries)
	}
	if n := len(o.args.Entries); n > 0 {
		counted = int(o.args.Entries[n-1].Index-o.first) + 1
	}
	if got != want || counted != want || resp.Success == o.rejects {
		o.t.Errorf("n3 got %d entries and Raft counts %d after %+v, want %d", got, counted, resp, want)
	}
}

func TestReadingAhead(t *testing.T) {
	t.Run("reaches the end of the log", func(t *testing.T) {
		withPendingAppend(t, func(_ *testing.T, o *pendingAppend) { o.wantSent(100) })
	})
	t.Run("waits until the logs match", func(t *testing.T) {
		withPendingAppend(t, func(_ *testing.T, o *pendingAppend) {
			o.rejects = true
			o.wantSent(0)
		})
	})
	t.Run("ends with the leader's term", func(t *testing.T) {
		withPendingAppend(t, func(t *testing.T, o *pendingAppend) {
			bind(o.group, o.leader.raft, hookedLog{get: func(index uint64, e *raft.Log) error {
				if index == o.first+50 { // n1 leads again afterwards, but its log may have changed
					testkit.Must(t, o.leader.raft.LeadershipTransferToServer(raft.ServerID(server("n2")), server("n2")).Error())
					o.await("n1 leads again", func() bool {
						o.replicas["n2"][0].raft.LeadershipTransferToServer(raft.ServerID(server("n1")), server("n1")).Error()
						return o.leader.raft.State() == raft.Leader
					})
				}
				return o.leader.logs.GetLog(index, e)
			}})
			o.wantSent(0)
		})
	})
	t.Run("sends no placeholder for a truncated entry", func(t *testing.T) {
		withPendingAppend(t, func(t *testing.T, o *pendingAppend) {
			bind(o.group, o.leader.raft, hookedLog{get: func(index uint64, e *raft.Log) error {
				if index != o.first+50 {
					return o.leader.logs.GetLog(index, e)
				}
				*e = raft.Log{Index: index, Term: o.args.Term, Type: raft.LogNoop}
				return o.leader.logs.DeleteRange(1, index)
			}})
			o.wantSent(50)
		})
	})
	t.Run("withholds the follower's removal", func(t *testing.T) {
		withPendingAppend(t, func(t *testing.T, o *pendingAppend) {
			o.isolate("n2", lost)
			o.leader.raft.RemoveServer(raft.ServerID(server("n3")), 0, 0)
			o.await("the removal is in the log", func() bool { return o.leader.raft.LastIndex() == o.first+100 })
			o.wantSent(100)
		})
	})
	t.Run("commits what the leader's snapshot covers", func(t *testing.T) {
		withPendingAppend(t, func(t *testing.T, o *pendingAppend) {
			o.isolate("n2", lost)
			o.leader.raft.Apply([]byte("not known to be committed"), 0)
			o.await("the entry is in the log", func() bool { return o.leader.raft.LastIndex() == o.first+100 })
			o.nets["n1"].cfg.Covered = func(uint32) (uint64, uint64) { return o.first + 100, o.args.Term }
			o.wantSent(101)
			if got := o.received[len(o.received)-1].LeaderCommitIndex; got != o.first+100 {
				t.Errorf("got commit index %d, want %d", got, o.first+100)
			}
		})
	})
}
