package replica

import (
	"context"
	"encoding/binary"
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
)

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
	sent := s.cfg.Uptime.Now()
	answer, err := s.cfg.Peers.Clocks(ctx, node)
	if err != nil {
		return
	}
	received, d := s.cfg.Uptime.Now(), peer.NewDecoder(answer)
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
	return led.Append(binary.BigEndian.AppendUint64([]byte{peer.WireVersion}, uint64(s.cfg.Host.Wall().UnixMilli())))
}
