package nodesim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/cluster"
	"github.com/manykv/manykv/kv"
)

// restartAll flushes everything, so that a later crash has an old state to return to.
func restartAll(c *Cluster) {
	for _, n := range c.Nodes() {
		n.Stop()
		n.Start()
	}
	c.AwaitHealthy()
}

// All nodes crash, and only one returns. From its first answer on, it shows the changes since its last flush.
func TestACrashTakesNoReplicaBack(t *testing.T) {
	for name, crash := range map[string]func(*Node){
		"kill": (*Node).Kill,
		"power cut": func(n *Node) {
			time.Sleep(300 * time.Millisecond) // what a power cut may undo
			n.CutPower(rand.New(rand.NewPCG(3, 0)))
		},
	} {
		t.Run(name, func(t *testing.T) {
			Run(t, Config{}, func(_ *testing.T, c *Cluster) {
				ctx := context.Background()
				bucket, err := c.Admin.EnsureBucket(ctx, "b", kv.BucketOptions{})
				c.Must(err)
				var deleted, added []string
				for i := range 20 {
					deleted, added = append(deleted, fmt.Sprint("deleted", i)), append(added, fmt.Sprint("added", i))
					c.Must(bucket.Set(ctx, deleted[i], nil))
				}
				restartAll(c)
				c.Must(bucket.DeleteMany(ctx, deleted))
				for _, key := range added {
					c.Must(bucket.Set(ctx, key, make([]byte, 100<<10))) // several steps of a replay
				}
				_, id := bucket.ID()
				survivor := c.Node("n1")
				read := func() (wrong int, err error) {
					pairs, err := survivor.Running().Coordinator().Reading(kv.Stale, nil).GetMany(within(time.Second), id, append(deleted, added...))
					for i, pair := range pairs {
						if (pair != nil) == (i < len(deleted)) {
							wrong++
						}
					}
					return wrong, err
				}
				c.Await("the node has applied the changes", Patience, func() error {
					if wrong, err := read(); err != nil || wrong > 0 {
						return fmt.Errorf("%d wrong keys: %w", wrong, err)
					}
					return nil
				})
				for _, n := range c.Nodes() {
					crash(n)
				}
				survivor.Start()
				c.Await("a stale read succeeds", Patience, func() error {
					wrong, err := read()
					if err == nil && wrong > 0 {
						c.Fatalf("%d of %d keys have gone back", wrong, 2*len(added))
					}
					return err
				})
			})
		})
	}
}

// The power fails right after a user was removed, and the meta group stays without a quorum. Some nodes have no catalogue.
func TestAPowerCutUndoesNoChangeToUsers(t *testing.T) {
	Run(t, Config{Nodes: 6}, func(_ *testing.T, c *Cluster) {
		ctx, secrets := context.Background(), make(map[string]string)
		add := func(name string) {
			admin := kv.Grants{{Role: kv.RoleAdmin, Bucket: kv.AllBuckets}}
			secret, err := c.Admin.AddUser(ctx, client.NewUser{Name: name, Grants: admin, Secret: true})
			c.Must(err)
			secrets[name] = secret
		}
		add("client")
		add("removed")
		restartAll(c)
		meta := c.Map().Meta
		survivors := []*Node{c.Leader(meta.Shard)}
		for _, n := range c.Nodes() {
			if !meta.Holds(n.ID()) {
				survivors = append(survivors, n)
			}
		}
		add("added")
		c.Must(c.Admin.RemoveUser(ctx, "removed"))
		for _, n := range c.Nodes() {
			n.CutPower(rand.New(rand.NewPCG(3, 0)))
		}
		for _, n := range survivors {
			n.Start()
			c.Await(n.Name+" admits the new user", Patience, func() error {
				if _, err := n.Running().Authenticate(ctx, "removed", secrets["removed"]); err == nil {
					c.Fatalf("%s admits the removed user", n)
				}
				_, err := n.Running().Authenticate(ctx, "added", secrets["added"])
				if errors.Is(err, cluster.ErrWrongSecret) {
					c.Fatalf("%s has forgotten the new user", n)
				}
				return err
			})
		}
	})
}
