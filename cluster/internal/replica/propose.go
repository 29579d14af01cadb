package replica

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/testhook/failpoint"
	"github.com/manykv/manykv/kv"
)

// enqueueTimeout is how long a round waits for Raft's queue before it is refused as not applied.
const enqueueTimeout = time.Second

// Propose passes commands through the shard's admission queue to Raft: see admission.Queue.Propose.
func (r *Replica) Propose(
	ctx context.Context, commands [][]byte,
) (wait func(context.Context) []wire.Result, err error) {
	q := r.queue.Load()
	if q == nil {
		return func(context.Context) []wire.Result { return nil }, nil
	}

	if group := r.raft.Load(); group != nil {
		q.NoteTerm(group.CurrentTerm())
	}
	return q.Propose(ctx, commands)
}

// proposer is the admission.Log of one instance of Raft.
type proposer struct {
	r         *Replica
	group     *raft.Raft
	unapplied *unapplied
}

// Touched measures the stored values that commands read, and checks that the disk has room for
// those that they rewrite. Replicas must apply whatever the log has, so only the leader can refuse.
func (p proposer) Touched(ctx context.Context, commands [][]byte, maxBytes int) (int, error) {
	if p.r.data == nil {
		return 0, nil
	}
	if !p.r.announced(p.group) && slices.ContainsFunc(commands, endsChange) {
		return 0, errPiecesUnapplied
	}

	touched, copied, err := p.r.data.TouchedBytes(ctx, commands, maxBytes)
	if fsm.IsDamage(err) {
		return 0, nil // Append takes no commands now, so the caller looks for another leader
	}
	if copied > 0 && p.r.cfg.Room != nil {
		err = p.r.cfg.Room.CheckCopies(p.r.shard, int64(copied))
	}
	return touched, err
}

// errPiecesUnapplied delays the end of a change, because a new leader cannot measure the pieces that it has not applied.
var errPiecesUnapplied = fmt.Errorf("%w: the leader is still applying the entries of earlier terms", kv.ErrUnavailable)

func endsChange(command []byte) bool { return codec.KindOf(command) == codec.KindChangeEnd }

// Append passes commands to Raft, and stops if the replica no longer leads, hands over, or Raft's queue stays
// full. An entry is answered when it is synced on a majority and applied here. The leader's disk
// works in parallel with the followers', but counts only once it has synced (raftlog.AsyncLog).
func (p proposer) Append(commands [][]byte) (n int, await func(deliver func(wire.Result))) {
	p.r.pending.Add(1) // before raft is loaded: Close waits for pending proposals
	entries := bundled(commands, p.r.bundlingRule(commands))

	given, round := 0, p.unapplied.begin(commands)
	for start := time.Now(); given < len(entries); given++ {
		left := enqueueTimeout - time.Since(start)
		if left <= 0 || p.r.raft.Load() != p.group || !p.r.Leads() || p.r.handovers.Load() > 0 {
			break
		}
		data, ok := p.judge(entries[given].data, left)
		if !ok {
			break
		}

		failpoint.Point("cluster.propose.before")
		entries[given].future = p.group.Apply(data, left)
		n += entries[given].commands
		round.given = n
	}
	failpoint.Point("cluster.propose.given")

	return n, func(deliver func(wire.Result)) {
		defer p.r.pending.Add(-1)
		defer round.commands.Store(nil)
		for i := range given {
			entries[i].await(p.r, deliver)
		}
	}
}

// reserveDisk sets space aside for a leader's new entries, as the transport does for a follower's. They fitted when
// they were proposed, but a compaction may have taken the space since. An error only makes Raft give up the
// leadership, whereas a failed write would stop the node.
func (r *Replica) reserveDisk(entries []*raft.Log) (release func(), err error) {
	if r.cfg.Net.Reserve == nil {
		return func() {}, nil
	}

	var bytes int64
	for _, e := range entries {
		bytes += int64(len(e.Data))
	}
	return r.cfg.Net.Reserve(uint32(r.shard), bytes)
}
