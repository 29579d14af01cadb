//go:build linux

package upgrade

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"testing"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/jepsen/testbed"
	"github.com/manykv/manykv/kv"
)

// allowedValues is how many values of the maximum size one change may touch under a leader of this version.
const allowedValues = kv.MaxTouchedBytes / kv.MaxValueBytes

// largeChanges gives large values a TTL in a cluster of both versions. Only the leader decides whether a change is
// too large, so the replicas must agree whichever version leads. A node of this version must be able to go back,
// even if it was killed while it applied such a change.
func (p *pair) largeChanges(t *testing.T) {
	c := formIn(t, testbed.Setup{Program: p.release, Dir: t.TempDir(), Nodes: nodes})
	asking, b := dial(t, c, testbed.AnyNode), taggedBucket(t, c)
	updated, old := c.Nodes[0], c.Nodes[2]
	for _, node := range c.Nodes[:2] {
		testkit.Must(t, testbed.Update(node, p.today, false))
		whole(t, asking)
	}
	g := &group{t: t, asking: asking, bucket: b, updated: updated.Process}
	g.storeAt(updated)
	testkit.Must(t, g.expireAt(updated, allowedValues))
	if err := g.expireAt(updated, allowedValues+1); !errors.Is(err, kv.ErrTooLarge) {
		t.Errorf("a change of too many bytes under a leader of this version: got %v, want %v", err, kv.ErrTooLarge)
	}
	g.storeAt(old)
	testkit.Must(t, g.expireAt(old, allowedValues))
	testkit.Must(t, g.expireAt(old, len(g.keys)))

	// The node goes back after it was stopped, and after it was killed at different stages of a change.
	testkit.Must(t, testbed.Update(updated, p.release, false))
	g.check()
	for _, after := range []time.Duration{50 * time.Millisecond, 200 * time.Millisecond, 500 * time.Millisecond, time.Second} {
		testkit.Must(t, testbed.Update(updated, p.today, false))
		whole(t, asking)
		g.follow(old)
		changes, killed := g.changes(len(g.keys)), make(chan error, 1)
		time.AfterFunc(after, func() { killed <- testbed.KillNodes(updated) })
		err := g.apply(changes)
		testkit.Must(t, <-killed)
		hashed, _ := exec.CommandContext(t.Context(), p.today.Path, "debug", "hash", "--data-dir", updated.Dir).CombinedOutput()
		interrupted := bytes.Contains(hashed, []byte("in the middle of entry"))
		if interrupted { // as docs/operations.md says
			testkit.Must(t, updated.Start())
			whole(t, asking)
			testkit.Must(t, testbed.KillNodes(updated))
		}
		updated.Program = p.release
		testkit.Must(t, updated.Start())
		t.Logf("killed after %v, between two steps: %v; the change: %v", after, interrupted, err)
		g.check()
	}
	testkit.Must(t, c.Stop())
}

// group is large values that share a slot.
type group struct {
	t       *testing.T
	asking  *client.Client
	bucket  *client.Bucket
	updated *testbed.Process // the node that changes its version

	tags int // the number of hash tags that were tried
	keys []string
	ttls []time.Duration // what each key must have
}

// leaderOf returns the node that leads the shard of a key.
func (g *group) leaderOf(key string) string {
	m, err := g.asking.Nodes(g.t.Context())
	testkit.Must(g.t, err)
	_, bucket := g.bucket.ID()
	return testbed.LeadersBy(g.asking)(g.t.Context())[uint32(m.ShardOfKey(bucket, key))]
}

// storeAt replaces the values by new ones in a shard that a node leads.
func (g *group) storeAt(leader *testbed.Node) {
	const values = 2 * allowedValues
	testkit.Must(g.t, g.bucket.DeleteMany(g.t.Context(), g.keys))
	var tag string
	succeedsWhileAlive(g.t, nil, func(context.Context) error {
		g.tags++
		tag = fmt.Sprintf("{%d}", g.tags)
		if g.leaderOf(tag) != leader.Name {
			return fmt.Errorf("node %s leads no shard", leader.Name)
		}
		return nil
	})
	g.keys, g.ttls = storeLarge(g.t, g.bucket, tag, values), make([]time.Duration, values)
}

// follow stores the values again if a node has lost the leadership of their shard.
func (g *group) follow(leader *testbed.Node) {
	if g.leaderOf(g.keys[0]) != leader.Name {
		g.storeAt(leader)
	}
}

// expireAt gives n values a new TTL while a node leads their shard, checks the result, and returns the change's error.
func (g *group) expireAt(leader *testbed.Node, n int) error {
	const attempts = 5 // leaderships move after restarts
	for range attempts {
		g.follow(leader)
		err := g.apply(g.changes(n))
		stayed := g.leaderOf(g.keys[0]) == leader.Name
		g.check()
		if stayed {
			return err
		}
	}
	return fmt.Errorf("node %s has lost the shard during each of %d changes", leader.Name, attempts)
}

// changes returns a longer TTL for n values. They check versions, so that a replica which applies them a second time
// after it has kept a part ends with another state.
func (g *group) changes(n int) []kv.Change {
	changes := expire(g.keys[:n], g.ttls[0]+day)
	for i := range changes {
		_, version, _, err := g.bucket.GetVersion(g.t.Context(), changes[i].Key)
		testkit.Must(g.t, err)
		changes[i].Check, changes[i].Version = true, version
	}
	return changes
}

// apply makes a change, which must be applied or refused as too large.
func (g *group) apply(changes []kv.Change) error {
	ctx, cancel := context.WithTimeout(g.t.Context(), catchUpTime)
	defer cancel()
	_, err := g.bucket.Change(ctx, changes...)
	if errors.Is(err, kv.ErrTooLarge) && !errors.Is(err, kv.ErrUnknown) {
		return err
	}
	testkit.Must(g.t, err)
	for i, change := range changes {
		g.ttls[i] = change.TTL
	}
	return nil
}

// check compares the replicas, and reads the values.
func (g *group) check() {
	g.t.Helper()
	sameHashes(g.t, g.asking, g.updated)
	for i, ttl := range readBack(g.t, g.bucket, g.keys, kv.MaxValueBytes) {
		if ttl != g.ttls[i] {
			g.t.Fatalf("key %s has a TTL of %v, want %v", g.keys[i], ttl, g.ttls[i])
		}
	}
}
