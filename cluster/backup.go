package cluster

import (
	"context"

	"github.com/manykv/manykv/cluster/internal/oldbackup"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/sharding"
	"github.com/manykv/manykv/transport"
	"github.com/manykv/manykv/transport/certs"
)

// serveBackup serves wire.MethodBackup.
func (n *Node) serveBackup(ctx context.Context, from certs.Identity, request []byte) ([]byte, error) {
	serve := func() ([]byte, error) {
		return n.requests.ServeBackup(ctx, request, func(q *wire.BackupRequest) (*wire.BackupAnswer, error) {
			return n.controller.ServeBackup(ctx, from, q)
		})
	}
	if closed, isOld := transport.OldClient(ctx); isOld {
		return n.oldBackups.Serve(ctx, oldbackup.Caller{User: from.Name, Closed: closed}, request, serve)
	}
	return serve()
}

func (n *Node) newOldBackups() *oldbackup.Guard {
	call := func(ctx context.Context, r *wire.BackupRequest) ([]byte, error) {
		return n.peers.Call(ctx, r.Node, wire.MethodBackup, r.Append(nil))
	}
	buckets := func(ctx context.Context) ([]wire.StoredBucket, error) {
		own, cancel := context.WithCancel(n.ctx) // with ctx, this node would take its own request for the client's
		defer cancel()
		defer context.AfterFunc(ctx, cancel)()
		_, a, err := n.coord.Backup(own, wire.BackupRequest{Op: wire.BackupCatalogue}, call)
		if err != nil {
			return nil, err
		}
		return a.Buckets, nil
	}
	alive := func(node sharding.NodeID) bool { return n.gossip.Alive(node) }
	return oldbackup.New(oldbackup.Config{Buckets: buckets, OpenBucket: n.coord.OpenBucket, Peers: n.peers, Alive: alive})
}
