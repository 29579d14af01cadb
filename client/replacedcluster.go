package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/manykv/manykv/coordinator/route"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/numbering"
	"github.com/manykv/manykv/internal/resend"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
	"github.com/manykv/manykv/transport"
)

// A client can outlive its cluster. Nodes of another cluster refuse its connections, so no result depends
// on the check in this file. The check only turns these refusals into a clear error, and connects to
// the new cluster for the buckets that are opened afterwards (docs/decisions/identity.md).

// ErrClusterReplaced means that another cluster now answers at Config.Addrs, usually because a backup was restored there. Open
// the buckets again with the same Client, and discard what you have kept of the old ones: versions, cursors, tokens
// and cached values. errors.Is also matches kv.ErrUnavailable or, if the old cluster may have applied a write, kv.ErrUnknown.
var ErrClusterReplaced = transport.ErrReplaced

const (
	// ownClusterWait is how long a cluster has to answer before another one can replace it. A single
	// foreign node at one of the addresses must not attract the client.
	ownClusterWait = 2 * time.Second
	// checkPause separates the checks of a connection.
	checkPause = 500 * time.Millisecond
	// maxConnections is the number of clusters that a client remembers, since a replaced one may return.
	maxConnections = 4
)

// noteLoss is called when the connection to a node has ended. After the last one, anything may happen to the cluster unseen.
func (c *connection) noteLoss(string) {
	c.coord.RefreshSoon()
	if !slices.ContainsFunc(c.coord.Map().Nodes, func(n sharding.Node) bool { return c.isConnected(n.ID) }) {
		c.unchecked.Store(true)
	}
}

// noteResult starts a check if a node of another cluster has refused a request, or if one answers after an outage.
func (c *connection) noteResult(err error) {
	if err == nil && c.unchecked.Load() || errors.Is(err, transport.ErrOtherCluster) {
		c.checkSoon()
	}
}

// checkReplaced returns the error for a request to a cluster that has been replaced.
func (c *connection) checkReplaced() error {
	why := c.replaced.Load()
	if why == nil || c.client.ctx.Err() != nil { // a closed transport has its own error
		return nil
	}
	c.checkSoon()
	return fmt.Errorf("%w: %w: %s; open the bucket again", transport.ErrNotSent, ErrClusterReplaced, *why)
}

func (c *connection) checkSoon() {
	if c.checking.Swap(true) {
		return
	}
	go func() {
		c.unchecked.Store(false) // first, so that another outage is not forgotten
		if !c.check(c.client.ctx) {
			c.unchecked.Store(true)
		}
		time.AfterFunc(checkPause, func() { c.checking.Store(false) })
	}()
}

// check finds out whether the connection's cluster still exists. It returns false if it cannot tell yet.
func (c *connection) check(ctx context.Context) (decided bool) {
	known := c.coord.Map()
	if c.replaced.Load() != nil {
		if c.hasReturned(ctx, known) {
			c.replaced.Store(nil)
		}
		return true
	}
	found, confirmed := c.findOwnMap(ctx, known)
	switch {
	case found != nil && found.Epoch >= known.Epoch:
		return true
	case found != nil && !confirmed: // the node may only be behind
		return false
	}
	next, err := newConnection(c.client)
	if err != nil {
		return false
	}
	if next.awaitMap(ctx) != nil {
		_ = next.trans.Close() // it has sent nothing that matters
		return false
	}
	switch m := next.coord.Map(); {
	case numbering.Continues(m, known):
		c.cfg.Logger.Warn("the cluster was recovered from its data directories, and may lack recent writes", "cluster", fmt.Sprintf("%016x", m.Cluster))
		c.trans.SetCluster(m.Cluster)
		c.coord.UseMap(m)
	case m.Cluster != known.Cluster:
		c.client.replace(c, next, fmt.Sprintf("cluster %016x answers instead of %016x", m.Cluster, known.Cluster))
		return true
	case found != nil:
		c.rolledBack.Store(true)
		c.client.replace(c, next, fmt.Sprintf("its map has gone back from epoch %d to %d", known.Epoch, found.Epoch))
		return true
	}
	_ = next.trans.Close() // it has only fetched a map
	return false
}

// hasReturned reports whether a replaced cluster has a majority again. A single leftover node does not count.
func (c *connection) hasReturned(ctx context.Context, known *sharding.Map) bool {
	if c.rolledBack.Load() {
		return false
	}
	m, _ := c.fetchMap(ctx, known.Epoch, func(ctx context.Context, addr string, epoch uint64) (*sharding.Map, bool, error) {
		m, confirmed, err := c.askConfirmedMap(ctx, addr, epoch-1)
		if !confirmed {
			return nil, false, err
		}
		return m, true, nil
	})
	return m != nil && m.Cluster == known.Cluster
}

// findOwnMap returns a map of the same cluster as known, or nil if no node has one. confirmed is set only for an older map.
func (c *connection) findOwnMap(ctx context.Context, known *sharding.Map) (m *sharding.Map, confirmed bool) {
	ctx, cancel := context.WithTimeout(ctx, ownClusterWait)
	defer cancel()
	if c.connectedNodeHas(ctx, known) {
		return known, false
	}
	var confirmedMap atomic.Pointer[sharding.Map]
	ask := func(ctx context.Context, addr string, _ uint64) (*sharding.Map, bool, error) {
		m, _, err := c.askMap(ctx, addr, 0)
		switch {
		case err != nil:
			return nil, false, err
		case m.Cluster != known.Cluster:
			return nil, false, transport.ErrOtherCluster
		case m.Epoch >= known.Epoch:
			return m, true, nil
		}
		if newest, ok, _ := c.askConfirmedMap(ctx, addr, 0); ok {
			confirmedMap.Store(newest)
			return newest, true, nil
		}
		return m, false, nil
	}
	for more := true; more; more = m == nil && wait.For(ctx, retryPause) {
		m, _ = c.fetchMap(ctx, known.Epoch, ask) // only an answer matters
	}
	if newest := confirmedMap.Load(); newest != nil {
		return newest, true
	}
	return m, false
}

// connectedNodeHas reports whether a node that the client already uses has a map or a later one. That is
// the usual case after an outage, when further handshakes of all clients would slow the nodes down.
func (c *connection) connectedNodeHas(ctx context.Context, known *sharding.Map) bool {
	ctx, cancel := context.WithTimeout(ctx, ownClusterWait/4)
	defer cancel()
	m, _ := route.AskMap(known.Epoch-1, func(request []byte) ([]byte, error) { return c.askAny(ctx, wire.MethodMap, request) })
	return m != nil && m.Cluster == known.Cluster
}

// replace makes next the current connection, if old still is.
func (c *Client) replace(old, next *connection, why string) {
	c.cfg.Logger.Warn("the cluster has been replaced", "because", why, "do", "open the buckets again")
	defer old.replaced.Store(&why) // last, so that callers who get the error find the new connection
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.conn() != old || c.ctx.Err() != nil {
		_ = next.trans.Close() // it has only fetched a map
		return
	}
	c.current.Store(next)
	c.conns = append(c.conns, next)
	if len(c.conns) > maxConnections {
		_ = c.conns[0].trans.Close() // its calls already fail
		c.conns = slices.Delete(c.conns, 0, 1)
	}
}

// retry sends a failed write again, but only to its own cluster: no other one knows whether it was applied.
func (c *Client) retry(ctx context.Context, failed error) (value int64, err error) {
	conn := c.conn()
	c.mu.Lock()
	if i := slices.IndexFunc(c.conns, func(conn *connection) bool { return conn.write.Began(failed) }); i >= 0 {
		conn = c.conns[i]
	}
	c.mu.Unlock()
	if err := conn.checkReplaced(); err != nil {
		return 0, resend.Refused(failed, fmt.Errorf("%w: %w", kv.ErrInvalid, err))
	}
	return conn.write.Retry(ctx, failed)
}
