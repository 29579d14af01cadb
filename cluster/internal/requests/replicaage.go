package requests

import (
	"context"
	"sync"
	"time"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/kv"
)

// Any replica answers reads at the level kv.Stale with its current state. The age of that state
// counts from when the replica last asked the leader for its confirmed index: once it has applied
// that index, it has everything that was acknowledged before it asked. So replicas ask now and
// then. A read waits for that only briefly, and is answered even if the leader does not reply.

const (
	// refreshWait is how long a read waits for the leader's answer.
	refreshWait = 100 * time.Millisecond
	// refreshEvery is how often replicas ask when there are no reads, so that the age is known even
	// after a majority is lost.
	refreshEvery = 5 * time.Second
)

// Run keeps the ages of this node's replicas up to date, and wakes watches, until ctx ends.
func (s *Server) Run(ctx context.Context) {
	var waking sync.WaitGroup
	defer waking.Wait()
	waking.Go(func() { s.wakeWatches(ctx) })
	for range wait.Every(ctx, refreshEvery) {
		s.refresh(ctx, s.open())
	}
}

// open returns this node's replicas of data shards, and forgets the ages of closed ones.
func (s *Server) open() (reads []readPart) {
	m := s.cfg.Peers.Map()
	if m == nil {
		return nil
	}
	for i := range m.Groups {
		if r := s.cfg.Replicas.Serving(m.Groups[i].Shard); r != nil {
			reads = append(reads, readPart{r: r, part: &wire.Part{Shard: r.Shard()}})
		}
	}
	s.ages.Range(func(r, _ any) bool {
		if r != any(s.cfg.Replicas.Serving(r.(Replica).Shard())) {
			s.ages.Delete(r)
		}
		return true
	})
	return reads
}

// Age returns the maximum age of a replica's state, or kv.AgeUnknown.
func (s *Server) Age(r Replica) time.Duration {
	return s.freshness(r).age(r.Data().Position().Index)
}

// freshness returns what is known about the age of a replica. Another replica of the shard may have less data.
func (s *Server) freshness(r Replica) *freshness {
	f, ok := s.ages.Load(r)
	if !ok {
		f, _ = s.ages.LoadOrStore(r, new(freshness))
	}
	return f.(*freshness)
}

// refresh asks the leaders of all parts for which freshness.ask returns true.
func (s *Server) refresh(ctx context.Context, reads []readPart) {
	ctx, cancel := context.WithTimeout(ctx, refreshWait)
	defer cancel()
	asked := time.Now()
	var own, following []*readPart
	for i := range reads {
		rd := readPart{r: reads[i].r, part: reads[i].part}
		switch {
		case reads[i].answer != nil || !s.freshness(rd.r).ask():
		case rd.r.Leads():
			rd.begun = s.cfg.Confirmer.Begin(rd.r, kv.Linearizable)
			own = append(own, &rd)
		case rd.r.Leader() != "":
			following = append(following, &rd)
		default:
			s.freshness(rd.r).noteFailure()
		}
	}
	s.askLeaders(ctx, following, kv.Linearizable)
	for _, rd := range own {
		var err error
		if rd.index, err = rd.begun.Wait(ctx); err != nil {
			rd.refuse(s.notLeader(rd.r))
		}
	}
	for _, rd := range append(own, following...) {
		if rd.answer != nil {
			s.freshness(rd.r).noteFailure()
		} else {
			s.freshness(rd.r).noteAnswer(asked, rd.index, rd.r.Data().Position().Index)
		}
	}
}

// refreshAfter is the age of the last answer, or of the last failure, at which a read asks the leader
// again.
const refreshAfter = time.Second

// freshness is what is known about the age of a replica's state.
type freshness struct {
	mu     sync.Mutex
	since  time.Time // the replica has applied all writes acknowledged before this time; zero: unknown
	next   time.Time // the same, once index is applied
	index  uint64
	failed time.Time // time of the last request without an answer
}

// noteAnswer records an answer: the confirmed index at a time. If the replica has applied the index of
// the previous answer, that one counts first: under steady writes the replica never reaches the
// newest.
func (f *freshness) noteAnswer(at time.Time, index, applied uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if at.After(f.next) {
		f.useAnswer(applied)
		f.next, f.index = at, index
	}
}

// useAnswer uses the last answer if its index is applied. The caller holds mu.
func (f *freshness) useAnswer(applied uint64) {
	if applied >= f.index {
		f.since = f.next
	}
}

func (f *freshness) noteFailure() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.failed = time.Now()
}

// age returns the age of the state after an applied entry. It returns kv.AgeUnknown if no answer
// has confirmed a state since the replica was opened.
func (f *freshness) age(applied uint64) time.Duration {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.useAnswer(applied)
	if f.since.IsZero() {
		return kv.AgeUnknown
	}
	return time.Since(f.since)
}

// ask reports whether it is time to ask the leader.
func (f *freshness) ask() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return time.Since(f.next) >= refreshAfter && time.Since(f.failed) >= refreshAfter
}
