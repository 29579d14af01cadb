package requests

import (
	"context"
	"encoding/binary"
	"sync"
	"time"

	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/coordinator/admission"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/sharding"
)

// A stamp has the time of its sender's monotonic clock (coordinator/write_stamp.go). Each answer to MethodWanted tells
// this node how early that clock can have started, so it never takes a stamp for newer than it is. Wall clocks play no part.

const (
	// driftShare: the clocks of two machines differ by less than 1/driftShare of the time that has passed.
	driftShare = 1000
	// maxRoundTrip is the longest round trip that counts as distance. A longer one is an overload.
	maxRoundTrip = 400 * time.Millisecond
	// wantedTimeout limits the question, during which the shard appends nothing.
	wantedTimeout = peer.CallTimeout
)

// senders has what this node knows about the nodes that send stamps.
type senders struct {
	mu     sync.Mutex // guards byNode
	byNode map[sharding.NodeID]sender
}

type sender struct {
	process   uint64
	started   time.Time // its clock was 0 at this time or later, as of measured
	measured  time.Time // zero if its clock is unknown
	roundTrip time.Duration
	silent    time.Time // when it last failed to answer
}

func (s *sender) startedAsOf(now time.Time) time.Time {
	return s.started.Add(-now.Sub(s.measured) / driftShare)
}

// update calls change with what is known about the sender of a stamp.
func (all *senders) update(stamp *wire.Stamp, change func(*sender)) {
	all.mu.Lock()
	defer all.mu.Unlock()
	s := all.byNode[stamp.Node]
	if s.process != stamp.Process {
		s = sender{process: stamp.Process}
	}
	change(&s)
	if all.byNode == nil {
		all.byNode = make(map[sharding.NodeID]sender)
	}
	all.byNode[stamp.Node] = s
}

// until returns the time before which the clients of a stamp do not give up, or the zero time.
func (s *sender) until(stamp *wire.Stamp, now time.Time) time.Time {
	sent := s.startedAsOf(now).Add(stamp.Sent)
	if s.measured.IsZero() || sent.After(now) { // this machine's clock may have stood still
		s.measured = time.Time{}
		return time.Time{}
	}
	if stamp.Margin == 0 {
		return sent
	}
	// Distant writes would always look late. No client gives up before an answer can arrive.
	return sent.Add(max(stamp.Margin, s.roundTrip+s.roundTrip/4))
}

// noteClock records the time that the sender has read between asked and now.
func (s *sender) noteClock(clock time.Duration, asked, now time.Time) {
	started, roundTrip := asked.Add(-clock), min(now.Sub(asked), maxRoundTrip)
	if !s.measured.IsZero() {
		roundTrip = min(roundTrip, s.roundTrip)
		if known := s.startedAsOf(now); known.After(started) {
			started = known
		}
	}
	s.started, s.measured, s.roundTrip = started, now, roundTrip
}

// stampOf translates the stamp of a request that has just arrived.
func (s *Server) stampOf(stamp *wire.Stamp) *admission.Stamp {
	arrived := time.Now()
	own := &admission.Stamp{Wanted: func(ctx context.Context) bool { return s.wanted(ctx, stamp, arrived) }}
	s.senders.update(stamp, func(from *sender) { own.Until = from.until(stamp, arrived) })
	return own
}

// wanted asks the sender of a request whether its clients still wait. A silent sender delays the shard only once, however
// many of its requests are waiting.
func (s *Server) wanted(ctx context.Context, stamp *wire.Stamp, arrived time.Time) bool {
	silent := false
	s.senders.update(stamp, func(from *sender) { silent = from.silent.After(arrived) })
	if silent {
		return false
	}

	asked := time.Now()
	wanted, clock, err := s.askWanted(ctx, stamp)
	s.senders.update(stamp, func(from *sender) {
		switch now := time.Now(); {
		case err == nil && clock > 0:
			from.noteClock(clock, asked, now)
		case err != nil && ctx.Err() == nil:
			from.silent = now
		}
	})
	return wanted && err == nil
}

func (s *Server) askWanted(ctx context.Context, stamp *wire.Stamp) (wanted bool, clock time.Duration, err error) {
	if stamp.Node == s.cfg.Name {
		wanted, clock = s.cfg.Coordinator.Wanted(stamp)
		return wanted, clock, nil
	}

	ctx, cancel := context.WithTimeout(ctx, wantedTimeout)
	defer cancel()
	answer, err := s.cfg.Peers.Call(ctx, stamp.Node, peer.MethodWanted, stamp.Append([]byte{peer.WireVersion}))
	if err != nil {
		return false, 0, err
	}
	d := peer.NewDecoder(answer)
	wanted, clock = d.Bool(), time.Duration(d.U64())
	return wanted, clock, d.Finish()
}

// ServeWanted serves peer.MethodWanted.
func (s *Server) ServeWanted(request []byte) ([]byte, error) {
	d := peer.NewDecoder(request)
	stamp := wire.DecodeStamp(d)
	if err := d.Finish(); err != nil {
		return nil, err
	}

	wanted, clock := s.cfg.Coordinator.Wanted(stamp)
	return binary.BigEndian.AppendUint64(codec.AppendBool([]byte{peer.WireVersion}, wanted), uint64(clock)), nil
}
