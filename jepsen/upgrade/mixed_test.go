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
	v := &slotValues{t: t, asking: asking, bucket: b, updated: updated.Process}
	v.storeAt(updated)
	testkit.Must(t, v.expireAt(updated, allowedValues))
	if err := v.expireAt(updated, allowedValues+1); !errors.Is(err, kv.ErrTooLarge) {
		t.Errorf("a change of too many bytes under a leader of this version: got %v, want %v", err, kv.ErrTooLarge)
	}
	v.storeAt(old)
	testkit.Must(t, v.expireAt(old, allowedValues))
	testkit.Must(t, v.expireAt(old, len(v.keys)))

	// The node goes back after it was stopped, and after it was killed at different stages of a change.
	testkit.Must(t, testbed.Update(updated, p.release, false))
	v.check()
	for _, after := range []time.Duration{50 * time.Millisecond, 200 * time.Millisecond, 500 * time.Millisecond, time.Second} {
		testkit.Must(t, testbed.Update(updated, p.today, false))
		whole(t, asking)
		v.refresh(old)
		changes, killed := v.changes(len(v.keys)), make(chan error, 1)
		time.AfterFunc(after, func() { killed <- testbed.KillNodes(updated) })
		err := v.apply(changes)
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
		v.check()
	}
	testkit.Must(t, c.Stop())
}

// slotValues are large values that share a slot.
type slotValues struct {
	t       *testing.T
	asking  *client.Client
	bucket  *client.Bucket
	updated *testbed.Process // the node that changes its version

	tags int // the number of hash tags that were tried
	keys []string
	ttls []time.Duration // what each key must have
}

// leaderOf returns the node that leads the shard of a key.
func (v *slotValues) leaderOf(key string) string {
	m, err := v.asking.Nodes(v.t.Context())
	testkit.Must(v.t, err)
	_, bucket := v.bucket.ID()
	return testbed.LeadersBy(v.asking)(v.t.Context())[uint32(m.ShardOfKey(bucket, key))]
}

// storeAt replaces the values by new ones in a shard that a node leads.
func (v *slotValues) storeAt(leader *testbed.Node) {
	const values = 2 * allowedValues
	testkit.Must(v.t, v.bucket.DeleteMany(v.t.Context(), v.keys))
	var tag string
	succeedsWhileAlive(v.t, nil, func(context.Context) error {
		v.tags++
		tag = fmt.Sprintf("{%d}", v.tags)
		if v.leaderOf(tag) != leader.Name {
			return fmt.Errorf("node %s leads no shard", leader.Name)
		}
		return nil
	})
	v.keys, v.ttls = storeLarge(v.t, v.bucket, tag, values), make([]time.Duration, values)
}

// refresh stores the values again if a node has lost the leadership of their shard.
func (v *slotValues) refresh(leader *testbed.Node) {
	if v.leaderOf(v.keys[0]) != leader.Name {
		v.storeAt(leader)
	}
}

// expireAt gives n values a new TTL while a node leads their shard, checks the result, and returns the change's error.
func (v *slotValues) expireAt(leader *testbed.Node, n int) error {
	const attempts = 5 // leaderships move after restarts
	for range attempts {
		v.refresh(leader)
		err := v.apply(v.changes(n))
		stayed := v.leaderOf(v.keys[0]) == leader.Name && !errors.Is(err, kv.ErrUnknown)
		v.check()
		if stayed {
			return err
		}
	}
	return fmt.Errorf("node %s has lost the shard during each of %d changes", leader.Name, attempts)
}

// changes returns a longer TTL for n values. They check versions, so that a replica which applies them a second time
// after it has kept a part ends with another state.
func (v *slotValues) changes(n int) []kv.Change {
	changes := expire(v.keys[:n], v.ttls[0]+day)
	for i := range changes {
		_, version, _, err := v.bucket.GetVersion(v.t.Context(), changes[i].Key)
		testkit.Must(v.t, err)
		changes[i].Check, changes[i].Version = true, version
	}
	return changes
}

// apply makes a change, which must be applied or refused as too large.
func (v *slotValues) apply(changes []kv.Change) error {
	ctx, cancel := context.WithTimeout(v.t.Context(), catchUpTime)
	defer cancel()
	_, err := v.bucket.Change(ctx, changes...)
	if errors.Is(err, kv.ErrTooLarge) && !errors.Is(err, kv.ErrUnknown) {
		return err
	}
	if !errors.Is(err, kv.ErrTooLarge) {
		testkit.Must(v.t, err)
	} else if readBack(v.t, v.bucket, v.keys[:1], kv.MaxValueBytes)[0] != changes[0].TTL {
		return err // a leader was lost during the call, and the next one has refused it
	}
	for i, change := range changes {
		v.ttls[i] = change.TTL
	}
	return err
}

// check compares the replicas, and reads the values.
func (v *slotValues) check() {
	v.t.Helper()
	sameHashes(v.t, v.asking, v.updated)
	for i, ttl := range readBack(v.t, v.bucket, v.keys, kv.MaxValueBytes) {
		if ttl != v.ttls[i] {
			v.t.Fatalf("key %s has a TTL of %v, want %v", v.keys[i], ttl, v.ttls[i])
		}
	}
}
