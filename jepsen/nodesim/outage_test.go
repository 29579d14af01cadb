package nodesim

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// An adminCall says what an administrative call does while a data shard has no quorum. If the meta group has none
// either, every call fails with kv.ErrUnavailable, unless it is local.
type adminCall struct {
	name  string
	do    func(context.Context) error
	want  error
	undo  func(context.Context) error // must not be refused during the outage; nil if there is nothing to undo
	local bool                        // it needs no meta group
}

// nodeCalls returns the calls that concern nodes and shards. Shard 1 needs the nodes down and emptied, of which the
// second runs with an empty directory. spare is no member.
func nodeCalls(a *client.Client, up, down, emptied, spare *Node) []adminCall {
	replicas := func(count int) func(context.Context) error {
		return func(ctx context.Context) error { return a.SetReplicas(ctx, count) }
	}
	return []adminCall{
		{name: "fewer replicas", do: replicas(1), want: kv.ErrInvalid},
		{name: "more replicas", do: replicas(5), undo: replicas(3)},
		{name: "remove a node that is down", do: func(ctx context.Context) error { return a.RemoveNode(ctx, down.Name) }, want: kv.ErrInvalid},
		{name: "remove an emptied node", do: func(ctx context.Context) error { return a.RemoveNode(ctx, emptied.Name) }, want: kv.ErrInvalid},
		{name: "replace a directory", do: func(ctx context.Context) error { return a.ReplaceNode(ctx, emptied.Name, emptied.Addr) }, want: kv.ErrInvalid},
		{name: "replace a node", do: func(ctx context.Context) error { return a.ReplaceNode(ctx, down.Name, spare.Addr) }, want: kv.ErrInvalid},
		{
			name: "add a node",
			do:   func(ctx context.Context) error { return a.AddNode(ctx, spare.Addr) },
			undo: func(ctx context.Context) error { return a.RemoveNode(ctx, spare.Name) },
		},
		{name: "drain", do: func(ctx context.Context) error { return a.DrainNode(ctx, up.Name) }, want: kv.ErrInvalid},
		{name: "undrain", do: func(ctx context.Context) error { return a.UndrainNode(ctx, up.Name) }},
		{name: "split", do: func(ctx context.Context) error { return failure(a.SplitShard(ctx, 1)) }, want: kv.ErrUnavailable},
		{name: "regroup", do: a.Regroup},
		{name: "check", do: func(ctx context.Context) error { return failure(a.StartCheck(ctx, up.ID())) }, local: true},
		{name: "status", do: func(ctx context.Context) error { return failure(a.Status(ctx)) }, local: true},
		{name: "list nodes", do: func(ctx context.Context) error { return failure(a.Nodes(ctx)) }, local: true},
	}
}

// catalogueCalls returns the calls that concern users, and the buckets b, next and obsolete.
func catalogueCalls(a *client.Client) []adminCall {
	admin := client.NewUser{Name: "client", Grants: kv.Grants{{Role: kv.RoleAdmin, Bucket: kv.AllBuckets}}}
	return []adminCall{
		{name: "create a bucket", do: func(ctx context.Context) error { return a.CreateBucket(ctx, "new") }},
		{name: "list buckets", do: func(ctx context.Context) error { return failure(a.ListBuckets(ctx)) }},
		{name: "delete a bucket", do: func(ctx context.Context) error { return a.DeleteBucket(ctx, "obsolete") }, want: kv.ErrUnknown},
		{name: "rename", do: func(ctx context.Context) error { return a.RenameBucket(ctx, "b", "other") }, want: kv.ErrBusy},
		{name: "replace a bucket", do: func(ctx context.Context) error {
			return a.ReplaceBucket(ctx, "b", "next", kv.ReplaceOptions{AllowEmpty: true})
		}, want: kv.ErrUnavailable},
		{name: "replace a bucket without counting", do: func(ctx context.Context) error {
			return a.ReplaceBucket(ctx, "b", "next", kv.ReplaceOptions{AllowEmpty: true, MinPairs: "0"})
		}, want: kv.ErrBusy},
		{
			name: "set a quota",
			do:   func(ctx context.Context) error { return a.SetQuota(ctx, "b", 1) },
			undo: func(ctx context.Context) error { return a.SetQuota(ctx, "b", 0) },
		},
		{
			name: "order a bucket", want: kv.ErrUnknown,
			do:   func(ctx context.Context) error { return a.SetOrdered(ctx, "b", true) },
			undo: func(ctx context.Context) error { return a.SetOrdered(ctx, "b", false) },
		},
		{name: "back up a shard", do: func(ctx context.Context) error { return failure(a.ScanShard(ctx, 1)) }, want: kv.ErrUnavailable},
		{name: "back up the catalogue", do: func(ctx context.Context) error { return failure(a.Catalogue(ctx)) }},
		{name: "add the first user", do: func(ctx context.Context) error { return failure(a.AddUser(ctx, admin)) }, want: kv.ErrUnknown},
		{name: "add a user", do: func(ctx context.Context) error { return failure(a.AddUser(ctx, client.NewUser{Name: "ann"})) }},
		{name: "list users", do: func(ctx context.Context) error { return failure(a.Users(ctx)) }},
		{name: "change a user", do: func(ctx context.Context) error {
			return failure(a.SetUser(ctx, "ann", client.UserChange{Grants: admin.Grants}))
		}},
		{name: "remove a user", do: func(ctx context.Context) error { return a.RemoveUser(ctx, "ann") }, want: kv.ErrUnknown},
	}
}

func failure[T any](_ T, err error) error { return err }

// check makes the call, and undoes it if it has had an effect.
func (call adminCall) check(t *testing.T, metaHasQuorum bool) {
	attempt := func(do func(context.Context) error) error {
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		return do(ctx)
	}
	want := call.want
	if !metaHasQuorum && !call.local {
		want = kv.ErrUnavailable
	}
	err := attempt(call.do)
	// The client repeats a refused call until its deadline. By chance, that may end an attempt, whose outcome is then unknown.
	isRepeated := errors.Is(want, kv.ErrBusy) || errors.Is(want, kv.ErrUnavailable)
	if isRepeated && errors.Is(err, kv.ErrUnknown) {
		t.Logf("%s: %v; calling again", call.name, err)
		err = attempt(call.do)
	}
	if !errors.Is(err, want) {
		t.Errorf("%s: got %v, want %v", call.name, err, want)
	}
	if metaHasQuorum && call.undo != nil {
		if err := attempt(call.undo); !errors.Is(err, want) {
			t.Errorf("undoing %s: got %v, want %v", call.name, err, want)
		}
	}
}

func TestAdministrativeCallsWithoutAQuorum(t *testing.T) {
	testkit.Slow(t)
	for name, metaHasQuorum := range map[string]bool{"data": true, "meta": false} {
		t.Run(name, func(t *testing.T) {
			Run(t, Config{Nodes: 5, Shards: 3}, func(t *testing.T, c *Cluster) {
				b, before := bucketWith(c, c.Admin, "kept"), c.Map()
				c.Must(errors.Join(c.Admin.CreateBucket(t.Context(), "next"), c.Admin.CreateBucket(t.Context(), "obsolete")))
				holders := before.Group(1).Replicas
				up, down, emptied := c.Node(holders[0]), c.Node(holders[1]), c.Node(holders[2])
				missing := []*Node{down, emptied}
				if !metaHasQuorum {
					missing = append(missing, c.Node(slices.DeleteFunc(before.Active(), before.Group(1).Holds)[0]))
				}
				for _, n := range missing {
					n.Stop()
				}
				mount := unmount(c, emptied)
				spare := c.NewNode()
				spare.Start()
				time.Sleep(20 * time.Second)

				for _, call := range slices.Concat(nodeCalls(c.Admin, up, down, emptied, spare), catalogueCalls(c.Admin)) {
					call.check(t, metaHasQuorum)
				}

				mount()
				for _, n := range missing {
					n.Start()
				}
				after := c.AwaitHealthy().Map()
				if after.Replicas != before.Replicas || !slices.Equal(after.Nodes, before.Nodes) || len(after.Groups) != len(before.Groups) {
					t.Errorf("got the map %+v, want the nodes and shards of %+v", after, before)
				}
				awaitValue(c, b, "kept")
			})
		})
	}
}

// unmount starts a stopped node without its directory. mount stops it, and brings the directory back.
func unmount(c *Cluster, n *Node) (mount func()) {
	aside := n.Disk.Dir() + ".aside"
	c.Must(os.Rename(n.Disk.Dir(), aside))
	c.Must(os.Mkdir(n.Disk.Dir(), 0o700))
	n.Config.BootstrapExpect = 0
	n.Start()
	return func() {
		n.Stop()
		c.Must(errors.Join(os.RemoveAll(n.Disk.Dir()), os.Rename(aside, n.Disk.Dir())))
	}
}

func TestWorkingShardsGainReplicasDuringAnOutage(t *testing.T) {
	testkit.Slow(t)
	Run(t, Config{Nodes: 4, Replicas: 1, Shards: 4}, func(t *testing.T, c *Cluster) {
		down := c.Leader(1)
		down.Kill()
		time.Sleep(time.Minute)
		c.Must(c.Admin.SetReplicas(t.Context(), 3))
		c.Await("the working shards have three replicas", time.Minute, func() error {
			for _, g := range c.Map().Groups {
				if g.Shard != 1 && (len(g.Replicas) != 3 || g.Holds(down.ID())) {
					return fmt.Errorf("shard %d is on %v", g.Shard, g.Replicas)
				}
			}
			return nil
		})
		down.Start()
		expectReplicas(c, 3)
	})
}

// killForgetfully kills a node, which then needs a quorum to replay its log, as nodes of 1.4.0 do.
func killForgetfully(c *Cluster, n *Node) {
	n.Kill()
	c.Must(os.Remove(filepath.Join(n.Disk.Dir(), "applied")))
}

// The nodes of its former cluster restart, and cannot replay the removal while they are cut off from each other.
func TestNoNodeYieldsToAnOutdatedRival(t *testing.T) {
	testkit.Slow(t)
	Run(t, Config{}, func(t *testing.T, c *Cluster) {
		former, removed := c.Nodes()[:2], c.Node("n3")
		c.Must(c.Admin.RemoveNode(t.Context(), removed.Name))
		c.AwaitHealthy()
		removed.Config.BootstrapExpect, removed.Config.Replicas, removed.Config.Join = 1, 1, nil
		heal := c.Partition(removed)
		loseDisks([]*Node{removed}, time.Second)
		b := bucketWith(c, c.NewClient(client.Config{Addrs: []string{removed.Addr}}), "own")
		heal()
		c.Cut(former[0], former[1])
		for _, n := range former {
			killForgetfully(c, n)
			n.Start()
		}
		time.Sleep(30 * time.Second)
		awaitState(c, []*Node{removed}, "serving", "")
		awaitValue(c, b, "own")
	})
}

// A founder restarts before the nodes that it has added, and may know only the map in which it is alone.
func TestNoNodeYieldsOnItsOutdatedMap(t *testing.T) {
	testkit.Slow(t)
	Run(t, Config{Nodes: 1}, func(_ *testing.T, c *Cluster) {
		founders, leftovers := growTo(c, 3)
		for _, n := range leftovers {
			n.Kill()
		}
		loseDisks(founders, time.Second)
		c.Connect()
		c.AwaitHealthy()
		founders[0].Stop() // stores that map
		founders[0].Start()
		_, added := growTo(c, 5)
		b := bucketWith(c, c.Admin, "restored")
		for _, n := range slices.Concat(founders, added) {
			killForgetfully(c, n)
		}
		for _, n := range slices.Concat(founders, leftovers, added) {
			n.Start()
			time.Sleep(20 * time.Second)
		}
		awaitState(c, founders, "serving", "counts this node as a member")
		awaitValue(c, b, "restored")
	})
}

func TestRollingRestartsHardlyExtendTTLs(t *testing.T) {
	testkit.Slow(t)
	const maxGain = 100 * time.Millisecond
	for name, end := range map[string]func(*Node){"stop": (*Node).Stop, "kill": (*Node).Kill} {
		t.Run(name, func(t *testing.T) {
			Run(t, Config{}, func(t *testing.T, c *Cluster) {
				b, expiry := bucketWith(c, c.Admin, "v"), time.Now().Add(time.Hour)
				c.Must(b.Expiring(time.Hour).Set(t.Context(), "k", nil))
				time.Sleep(time.Second)
				before := lastIndexes(c)
				time.Sleep(time.Minute)
				if after := lastIndexes(c); !maps.Equal(after, before) {
					t.Errorf("idle shards went from the entries %v to %v, want no new ones", before, after)
				}
				_, id := b.ID()
				leader := c.Leader(c.Map().ShardOfKey(id, "k"))
				followers := slices.DeleteFunc(c.Nodes(), func(n *Node) bool { return n == leader })
				for _, n := range append(followers, leader) { // so that its successor has restarted
					end(n)
					n.Start()
					c.AwaitHealthy()
				}
				items, err := b.Items(t.Context(), []string{"k"})
				c.Must(err)
				if gain := items[0].TTL - time.Until(expiry); gain < 0 || gain > maxGain {
					t.Errorf("the TTL has grown by %v, want at most %v", gain, maxGain)
				}
			})
		})
	}
}

// lastIndexes returns how far the data shards have come on the first node.
func lastIndexes(c *Cluster) map[sharding.Shard]uint64 {
	indexes := make(map[sharding.Shard]uint64)
	for _, s := range c.Nodes()[0].Status().Shards {
		if s.Shard != sharding.Meta {
			indexes[s.Shard] = s.Applied
		}
	}
	return indexes
}
