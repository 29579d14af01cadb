package replica

import (
	"context"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/fsm"
)

// snapshotOwner is a replica as package snapshot sees it. It also needs the set, since applying a split opens a child.
type snapshotOwner struct {
	set *Set
	r   *Replica
}

func (o snapshotOwner) Held() error { return o.r.held() }

func (o snapshotOwner) Apply(entries []fsm.Entry) []fsm.Result {
	return o.set.applyUnlessHalted(o.r, entries)
}

// Staged asks a follower how much of the replica's state it has received.
func (o snapshotOwner) Staged(server raft.ServerID) (fsm.Checkpoint, error) {
	answer, err := o.r.cfg.Peers.Staged(context.Background(), server, o.r.shard)
	if err != nil || answer == nil {
		return fsm.Checkpoint{}, err
	}
	d := peer.NewDecoder(answer)
	staged := fsm.DecodeCheckpoint(d)
	return staged, d.Finish()
}
