package cluster

import (
	"context"
	"fmt"
	"time"

	"github.com/manykv/manykv/cluster/internal/access"
	"github.com/manykv/manykv/cluster/internal/logging"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
	"github.com/manykv/manykv/transport/certs"
)

// A node whose data has an old format runs like any other, except that it opens no data shards and refuses clients.
// So it frees a full disk and repairs its replica of the meta group, both of which the migration may need.

// migratePause is the pause between two attempts to migrate.
const migratePause = 100 * time.Millisecond

// migrate returns once the cluster has a format that this program writes, or ctx ends.
func (n *Node) migrate(ctx context.Context, first *sharding.Map) error {
	reminder := &logging.Reminder{} // the first one is due at once
	for !n.controller.Migrated() {
		if reminder.Due("") {
			n.cfg.Logger.Warn("waiting to migrate the data", "because", n.migrationAdvice())
		}
		if !wait.For(ctx, migratePause) {
			return nil
		}
		if n.peers.Map() == nil { // the control goroutine does not ask while the disk is full
			n.peers.Refresh(ctx)
		}
		if err := n.controller.Migrate(ctx, first); err != nil {
			return err
		}
	}
	close(n.migrated)
	return nil
}

// awaitMigration reports whether the migration was done before ctx ended.
func (n *Node) awaitMigration(ctx context.Context) bool {
	select {
	case <-n.migrated:
		return true
	case <-ctx.Done():
		return false
	}
}

// migrationAdvice tells the operator what a node that has not migrated waits for.
func (n *Node) migrationAdvice() string {
	return fmt.Sprintf("its data has format version %d, and a rolling upgrade needs manykv %s at version %d: "+
		"stop all nodes and start this program on each, which migrates the data, or start the previous program on this node again",
		n.controller.Version(), codec.OldestRelease, codec.OldestVersion)
}

// checkMigrated returns an error until the node has migrated.
func (n *Node) checkMigrated() error {
	if n.controller.Migrated() {
		return nil
	}
	return n.errUnmigrated()
}

func (n *Node) errUnmigrated() error {
	return fmt.Errorf("node %s serves nothing yet: %s", n.self.Name, n.migrationAdvice())
}

// serveUnmigrated answers only those calls of a client with which it finds out why the node waits.
func (n *Node) serveUnmigrated(ctx context.Context, from certs.Identity, method byte, request []byte) ([]byte, error) {
	if method == wire.MethodStatus || method == wire.MethodMap || method == wire.MethodHealth {
		return n.serve(ctx, from, method, request)
	}
	return access.Refuse(method, request, fmt.Errorf("%w: %w", kv.ErrUnavailable, n.errUnmigrated()))
}
