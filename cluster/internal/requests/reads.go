package requests

import (
	"context"
	"errors"
	"time"

	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
	"github.com/manykv/manykv/transport"
)

// followerWait is how long a follower may take to apply the confirmed index before the leader
// answers instead.
const followerWait = 2 * time.Millisecond

// serveReads confirms all parts at once, then reads each from this node's
// replica.
func (s *Server) serveReads(ctx context.Context, q *wire.Request, t *timing) []byte {
	reads := make([]readPart, len(q.Parts))
	var following []*readPart
	for i := range q.Parts {
		rd := &reads[i]
		rd.part, rd.number, rd.r = &q.Parts[i], i, s.cfg.Replica(q.Parts[i].Shard)
		switch err := s.cfg.Limits.CheckKeys(rd.part.Keys); {
		case err != nil:
			rd.refuse(refusal(kv.CodeOf(err), err))
		case rd.r == nil || rd.r.Data() == nil:
			rd.refuse(s.notLeader(nil))
		case q.Op == wire.OpList && q.Level == kv.Stale && s.beforeSplit(rd.r, rd.part.Shard):
			rd.refuse(s.notLeader(rd.r))
		case q.Level == kv.Stale: // answer with the replica's current state
		case rd.r.Leads():
			rd.begun = rd.r.Confirm(q.Level)
		case q.AnyReplica && rd.r.Leader() != "":
			rd.follow = true
			following = append(following, rd)
		default:
			rd.refuse(s.notLeader(rd.r))
		}
	}
	if q.Level == kv.Stale {
		s.refresh(ctx, reads)
	} else {
		s.askLeaders(ctx, following, q.Level)
	}
	t.endStage(stageConfirm)
	near := ctx
	if len(following) > 0 {
		var cancel context.CancelFunc
		near, cancel = context.WithTimeout(ctx, followerWait) // shared by all parts
		defer cancel()
	}
	p := page{AnswerWriter: wire.NewAnswer(s.readBuffer(q), nil, len(q.Parts)), reservation: reservation{budget: s.cfg.Answers}, memory: transport.MemoryOf(ctx)}
	p.read = storeRead(q, reads)
	defer func() {
		t.done = p.keys
		s.noteAnswerSize(q, &p)
		p.end()
	}()
	for i := range reads {
		rd, wait := &reads[i], ctx
		if rd.follow {
			wait = near
		}
		if rd.answer == nil && q.Level != kv.Stale {
			s.await(wait, rd, t)
		}
		s.read(ctx, rd, q, &p, t)
	}
	return p.Bytes()
}

// storeRead returns the read of all parts that this node may serve.
func storeRead(q *wire.Request, reads []readPart) fsm.Read {
	read := fsm.Read{Bucket: q.Bucket, NoValues: q.Op == wire.OpExists, Gone: q.Positions, Parts: make([]fsm.Part, len(reads))}
	for i := range reads {
		if rd := &reads[i]; rd.answer == nil {
			read.Parts[i] = fsm.Part{Data: rd.r.Data(), Keys: rd.part.Keys}
		}
	}
	return read
}

// beforeSplit reports whether a replica has not applied a split that the map has. Its lists would have the child's keys.
func (s *Server) beforeSplit(r Replica, shard sharding.Shard) bool {
	m := s.cfg.Peers.Map()
	return m.Lanes > 0 && m.Group(shard) != nil && r.Data().Slots().Last > m.Group(shard).Range.Last
}

// read answers a part.
func (s *Server) read(ctx context.Context, rd *readPart, q *wire.Request, p *page, t *timing) {
	if rd.answer != nil {
		t.recordAnswer(rd.answer)
		p.Part(rd.answer)
		return
	}
	defer t.endStage(stageRead)
	before, keysBefore := p.Len(), p.keys
	if q.Level == kv.Stale {
		t.age = max(t.age, s.Age(rd.r)) // before the read, which can then only return newer data
	}
	p.OpenPart(&wire.PartAnswer{Shard: rd.part.Shard, Verdict: wire.Verdict{Leader: rd.r.Leader()}})
	err := p.fill(ctx, rd, q)
	if err == nil {
		p.ClosePart()
		rd.r.CountRead(p.keys - keysBefore)
		return
	}
	p.Truncate(before)
	code := kv.CodeOf(err)
	if code == kv.CodeUnknown {
		code = kv.CodeUnavailable // reads have no unknown outcome
	}
	rd.refuse(refusal(code, err))
	t.recordAnswer(rd.answer)
	p.Part(rd.answer)
}

// await waits for the read index, and then until the state machine has applied it.
func (s *Server) await(ctx context.Context, rd *readPart, t *timing) {
	var err error
	if rd.begun != nil {
		rd.index, err = rd.begun.Wait(ctx)
		t.endStage(stageConfirm)
	}
	if err == nil {
		err = rd.r.Data().Wait(ctx, rd.index)
		t.endStage(stageApply)
		if err != nil && rd.follow {
			err = peer.ErrNotLeader // the caller will ask the leader instead
		}
	}
	switch {
	case err == nil:
	case errors.Is(err, peer.ErrNotLeader), rd.begun != nil && !rd.r.Leads(): // a new term leaves the read unconfirmed
		rd.r.AwaitLeader(ctx)
		rd.refuse(s.notLeader(rd.r))
	default:
		rd.refuse(refusal(kv.CodeUnavailable, err))
	}
}
