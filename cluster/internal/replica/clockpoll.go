package replica

import (
	"context"
	"encoding/binary"
	"slices"
	"sync"
	"time"

	"github.com/manykv/manykv/cluster/internal/datadir"
	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/sharding"
)

// A node asks the voters of its shards for their wall clocks, and for the clocks of the shards that they lead.

const (
	// clockPollEvery is the usual interval of these requests.
	clockPollEvery = time.Second
	// clockPollPause is the shortest one, while replicas want an answer.
	clockPollPause = 50 * time.Millisecond
	// wallReadingLasts is how long an answer counts. It survives a few lost ones.
	wallReadingLasts = 5 * time.Second
	// maxWallDifference, in ms, is how far two wall clocks may be apart and still agree.
	maxWallDifference = 1000
)

// wallClocks combines this node's wall clock with those of its peers.
type wallClocks struct {
	own    func() time.Time
	wanted wait.Flag // a request to poll now

	mu    sync.Mutex
	peers map[sharding.NodeID]wallReading
}

// wallReading is what a peer's wall clock showed, in Unix ms, during a request.
type wallReading struct {
	wall           int64
	sent, received time.Time
}

// wallTime encloses the current time in Unix ms, unless most of its clocks are wrong in the same direction.
type wallTime struct {
	earliest, latest int64
	clocks           int
}

// disputed reports whether the clocks are divided evenly, so that another one would decide.
func (t wallTime) disputed() bool {
	return t.clocks%2 == 0 && t.latest-t.earliest > maxWallDifference
}

// now returns the median of the clocks. Of an even number, it returns both middle ones.
func (w *wallClocks) now() wallTime {
	w.mu.Lock()
	defer w.mu.Unlock()
	own := w.own().UnixMilli()
	earliest, latest := []int64{own}, []int64{own + 1}
	for node, read := range w.peers {
		if time.Since(read.received) > wallReadingLasts {
			delete(w.peers, node)
			continue
		}
		earliest = append(earliest, read.wall+time.Since(read.received).Milliseconds())
		latest = append(latest, read.wall+time.Since(read.sent).Milliseconds()+2) // both terms are rounded down
	}
	slices.Sort(earliest)
	slices.Sort(latest)
	n := len(earliest)
	return wallTime{earliest: earliest[(n-1)/2], latest: latest[n/2], clocks: n}
}

func (w *wallClocks) note(node sharding.NodeID, read wallReading) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !read.sent.Before(w.peers[node].sent) { // requests overlap
		w.peers[node] = read
	}
}

// PollClocks keeps the replicas' clocks and epochs up to date, until ctx ends.
func (s *Set) PollClocks(ctx context.Context) {
	var polls sync.WaitGroup // a dead peer must not delay the next round
	defer polls.Wait()
	for {
		asked := map[sharding.NodeID]bool{s.cfg.Peers.Self().Name: true}
		for _, r := range s.All() {
			for _, node := range datadir.NodesOf(r.Voters()) {
				if !asked[node] {
					asked[node] = true
					polls.Go(func() { s.pollClocks(ctx, node) })
				}
			}
		}
		wait.For(ctx, clockPollPause)
		for _, r := range s.All() {
			r.saveEpoch()
		}
		select {
		case <-s.wall.wanted:
		case <-time.After(clockPollEvery - clockPollPause):
		case <-ctx.Done():
			return
		}
	}
}

// pollClocks asks one peer. After a failure, the next round asks again.
func (s *Set) pollClocks(ctx context.Context, node sharding.NodeID) {
	sent := time.Now()
	answer, err := s.cfg.Peers.Clocks(ctx, node)
	if err != nil {
		return
	}
	received, d := time.Now(), peer.NewDecoder(answer)
	wall := int64(d.U64())
	led, err := wire.DecodeTermClocks(d.Rest())
	if err != nil || d.Err() != nil {
		return
	}
	s.wall.note(node, wallReading{wall, sent, received})
	for _, c := range led.Clocks {
		if r := s.Get(c.Shard); r != nil {
			r.noteClock(&shardClock{term: c.Term, base: c.Now, at: received})
		}
	}
}

// ServeClocks serves peer.Nodes.Clocks:
//
//	version u8 · Unix ms u64 · wire.TermClocks
func (s *Set) ServeClocks() []byte {
	led := wire.TermClocks{Clocks: s.Clocks()}
	return led.Append(binary.BigEndian.AppendUint64([]byte{peer.WireVersion}, uint64(s.wall.own().UnixMilli())))
}
