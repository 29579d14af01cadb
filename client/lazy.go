package client

import (
	"context"

	"github.com/manykv/manykv/coordinator/names"
)

// OpenLazy is Open for a program that may start before its cluster. It checks only the configuration and the
// certificates, and returns at once. Each call waits for a node until its deadline, and fails as Open would if none
// answers. Get buckets with Client.LazyBucket.
func OpenLazy(cfg Config) (*Client, error) { return newClient(cfg) }

// LazyBucket is Bucket without waiting: the first call that reaches the cluster looks the name up. Until the bucket
// exists, calls fail with kv.ErrNoSuchStore. After that, it is like any other Bucket.
func (c *Client) LazyBucket(name string) *Bucket {
	conn := c.conn()
	return c.newBucket(conn, name, names.Lazy(conn.lookUp(name)))
}

// awaitHandle looks a lazy bucket up, for listings, which need its handle and the map before their first request.
func (b *Bucket) awaitHandle(ctx context.Context) (err error) {
	if b.ref.Handle() != 0 {
		return nil
	}
	ctx, call := b.begin(ctx, "list-keys", 0)
	defer call.end(&err)
	_, err = b.ref.Confirm(ctx, b.level)
	return err
}

// awaitMap waits until the connection has its first map. It returns at once unless the client is from OpenLazy.
func (c *connection) awaitMap(ctx context.Context) error {
	if c.coord.Map() != nil {
		return nil
	}
	ctx, cancel := c.client.deadline(ctx)
	defer cancel()
	if err := c.connecting.Acquire(ctx, 1); err != nil {
		return unavailable(ctx, c.noAnswer(err))
	}
	defer c.connecting.Release(1)
	if c.coord.Map() != nil {
		return nil
	}
	if err := c.firstMap(ctx); err != nil {
		return err
	}
	if !c.cfg.Through {
		c.coord.FetchZones(ctx)
	}
	return nil
}
