package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/sharding"
)

// addressWait is how long after its start a node may report that it is not ready because other
// nodes may not have its address. A missing address only costs them time, and one of them may be
// unreachable.
const addressWait = 10 * time.Second

// Ready returns nil if the node can serve requests, or the reason why it cannot. A majority of the
// meta group must confirm a read, since every batch depends on that group. After a start, two more
// conditions make rolling restarts safe:
//   - the map has the node's address, and the other nodes have that map;
//   - the node's own replicas have caught up once.
//
// They are not checked again later: if a data shard briefly has no leader, its nodes stay ready,
// since they serve other shards.
func (n *Node) Ready(ctx context.Context) error {
	if err := n.Err(); err != nil {
		return err
	}
	if n.leadership.Stopping() {
		return errors.New("the node is stopping")
	}
	if err := n.checkMigrated(); err != nil {
		return err
	}
	if out := n.member.Outside(); out != nil && out.Waiting {
		return errors.New(out.Reason)
	} else if out != nil {
		return fmt.Errorf("not a member of a cluster yet: %s", out.Reason)
	}
	if n.peers.Map() == nil {
		return errors.New("the cluster is being founded, or was not found yet")
	}
	m, err := n.peers.ConfirmedMap(ctx)
	if err != nil {
		return fmt.Errorf("no majority confirmed a read: %w", err)
	}
	if n.caughtUpOnce.Load() {
		return nil
	}
	if !n.peers.Self().AtAddr(m) {
		return fmt.Errorf("the map does not have this node's address %s yet", n.self.Addr)
	}
	if err := n.leadership.AddressKnown(ctx, m, n.self.Server); err != nil && time.Since(n.began) < addressWait {
		return err
	}
	if err := n.awaitReplicas(ctx, m); err != nil {
		return err
	}
	if version := n.catalog.Version(); n.controller.Version() < version {
		return fmt.Errorf("the node has not adopted format version %d yet", version)
	}
	n.caughtUpOnce.Store(true)
	return nil
}

// awaitReplicas waits until the replicas that the map places on this node have caught up since the
// start. Its error names one that has not.
func (n *Node) awaitReplicas(ctx context.Context, m *sharding.Map) error {
	errs := make([]error, len(m.Groups)+1)
	wait.Each(slices.All(errs), func(s int, _ error) {
		shard := sharding.Shard(s)
		if !n.replicas.Placed(m, m.Group(shard)) {
			return
		}
		err := errors.New("it is not open yet")
		if r := n.replicas.Get(shard); r != nil {
			err = r.CatchUp(ctx)
		}
		if err != nil {
			errs[s] = fmt.Errorf("shard %d has not caught up since the start: %w", shard, err)
		}
	})
	return cmp.Or(errs...) // only one: there may be hundreds
}
