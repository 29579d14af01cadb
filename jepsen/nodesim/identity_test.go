package nodesim

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/client/status"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
)

// growTo adds nodes, and returns the founders and the others. The founders know only each other's addresses.
func growTo(c *Cluster, size int) (founders, others []*Node) {
	founders = c.Nodes()
	for len(c.Nodes()) < size {
		n := c.NewNode()
		n.Start()
		c.Await(n.Name+" is added", time.Minute, func() error { return c.Admin.AddNode(context.Background(), n.Addr) })
		others = append(others, n)
	}
	c.AwaitHealthy()
	return founders, others
}

// loseDisks restarts nodes with empty directories and unchanged settings.
func loseDisks(nodes []*Node, downtime time.Duration) {
	for _, n := range nodes {
		n.Kill()
		n.Disk.Wipe()
	}
	time.Sleep(downtime)
	for _, n := range nodes {
		n.Start()
	}
}

func awaitState(c *Cluster, nodes []*Node, state, reason string) {
	for _, n := range nodes {
		c.Await(n.Name+" is "+state, 15*time.Second, func() error {
			if s := n.Running().Status(); s.State != state || !strings.Contains(s.Reason, reason) {
				return fmt.Errorf("it is %s, because %q; want %q in that", s.State, s.Reason, reason)
			}
			return nil
		})
	}
}

// bucketWith returns a bucket in which the key k has a value.
func bucketWith(c *Cluster, cl *client.Client, value string) (b *client.Bucket) {
	c.Await("the bucket is open", time.Minute, func() (err error) {
		b, err = cl.EnsureBucket(context.Background(), "b", kv.BucketOptions{})
		return err
	})
	c.Must(b.Set(context.Background(), "k", []byte(value)))
	return b
}

// awaitValue waits until a read succeeds, and checks its result.
func awaitValue(c *Cluster, b *client.Bucket, want string) {
	c.Await("a read succeeds", time.Minute, func() error {
		got, _, err := b.Get(context.Background(), "k")
		if err == nil && string(got) != want {
			c.Fatalf("read %q, want %q", got, want)
		}
		return err
	})
}

func wantReplaced(c *Cluster, b *client.Bucket) {
	if err := b.Set(context.Background(), "k", []byte("stray")); !errors.Is(err, client.ErrClusterReplaced) || errors.Is(err, kv.ErrUnknown) {
		c.Fatalf("a write through an old handle: got %v, want %v", err, client.ErrClusterReplaced)
	}
}

// eachGrowth runs a script for clusters of the given founders and final sizes.
func eachGrowth(t *testing.T, sizes [][2]int, script func(c *Cluster, founders, others []*Node)) {
	for _, size := range sizes {
		t.Run(fmt.Sprintf("%d_of_%d", size[0], size[1]), func(t *testing.T) {
			Run(t, Config{Nodes: size[0]}, func(_ *testing.T, c *Cluster) {
				founders, others := growTo(c, size[1])
				script(c, founders, others)
			})
		})
	}
}

func TestFoundersWithEmptyDisksFormNoSecondCluster(t *testing.T) {
	testkit.Slow(t)
	eachGrowth(t, [][2]int{{1, 2}, {1, 3}, {3, 9}}, func(c *Cluster, founders, _ []*Node) {
		if notes := fmt.Sprint(c.AwaitHealthy().Console().Notes); !strings.Contains(notes, "outgrown bootstrap_expect") {
			c.Fatalf("status does not warn beforehand: %s", notes)
		}
		for i := range 6 { // at different moments between the calls of the others
			loseDisks(founders, time.Duration(i)*3170*time.Millisecond)
			awaitState(c, founders, "waiting", "must not come back under the old name")
		}
	})
}

func TestASecondClusterStopsServingWhenTheFirstReturns(t *testing.T) {
	testkit.Slow(t)
	eachGrowth(t, [][2]int{{1, 3}, {3, 9}}, func(c *Cluster, founders, others []*Node) {
		for _, n := range others {
			n.Kill()
		}
		loseDisks(founders, time.Second)
		second := bucketWith(c, c.NewClient(client.Config{}), "second")
		for _, n := range others { // one by one, so that the founders outnumber the first ones
			n.Start()
			time.Sleep(time.Second)
		}
		awaitState(c, founders, "waiting", "belongs to a second cluster")
		_, id := second.ID()
		_, ownErr := founders[0].Running().Coordinator().Reading(kv.Stale, nil).GetMany(within(time.Second), id, []string{"k"})
		if err := second.Set(context.Background(), "k", nil); err == nil || ownErr == nil {
			c.Fatalf("a client's write returns %v, and a gateway's read %v; want errors", err, ownErr)
		}

		for _, n := range c.Nodes() {
			n.Stop()
		}
		for _, n := range founders {
			n.Start()
		}
		awaitState(c, founders, "waiting", "belongs to a second cluster")
		for _, n := range founders { // as the manual says, to export the stray writes
			n.Stop()
			c.Must(os.Remove(filepath.Join(n.Disk.Dir(), "FENCED")))
			n.Start()
		}
		awaitValue(c, second, "second")
	})
}

// Pods return at other addresses, and all have the name of their Service in join.
func TestASecondClusterAtOtherAddressesStopsServing(t *testing.T) {
	eachGrowth(t, [][2]int{{1, 3}}, func(c *Cluster, founders, others []*Node) {
		founders[0].Kill()
		moved := c.NewNode()
		moved.Config = founders[0].Config
		moved.Config.Listen, moved.Config.Join = moved.Addr, []string{others[0].Addr, others[1].Addr}
		heal := c.Unplug(moved)
		moved.Start()
		time.Sleep(3 * time.Second)
		awaitState(c, []*Node{moved}, "forming", "may be in a cluster already")
		awaitState(c, []*Node{moved}, "serving", "")
		heal()
		awaitState(c, []*Node{moved}, "waiting", "belongs to a second cluster")
	})
}

func TestNoRivalStopsANodeWithoutBootstrapExpect(t *testing.T) {
	eachGrowth(t, [][2]int{{1, 3}}, func(c *Cluster, founders, leftovers []*Node) {
		for _, n := range leftovers {
			n.Kill()
		}
		loseDisks(founders, time.Second)
		b := bucketWith(c, c.NewClient(client.Config{}), "restored")
		founders[0].Stop()
		founders[0].Config.BootstrapExpect = 0
		for _, n := range c.Nodes() {
			n.Start()
			time.Sleep(10 * time.Second)
		}
		awaitState(c, founders, "serving", "counts this node as a member")
		awaitValue(c, b, "restored")
	})
}

func within(d time.Duration) context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	time.AfterFunc(d, cancel)
	return ctx
}

func TestLeftoverNodesDoNotStopANewCluster(t *testing.T) {
	testkit.Slow(t)
	eachGrowth(t, [][2]int{{1, 2}, {3, 5}}, func(c *Cluster, founders, leftovers []*Node) {
		for _, n := range leftovers {
			n.Kill()
		}
		loseDisks(founders, time.Second)
		c.Connect()
		b := bucketWith(c, c.Admin, "restored")
		for _, n := range leftovers {
			n.Start()
		}
		time.Sleep(30 * time.Second)
		awaitState(c, founders, "serving", "counts this node as a member")
		awaitValue(c, b, "restored")
		awaitLevel(c, status.Warning)
		for _, n := range leftovers {
			n.Stop()
		}
		awaitLevel(c, status.Healthy)
	})
}

func awaitLevel(c *Cluster, want status.Level) {
	c.AwaitStatus("the verdict is "+string(want), func(v *status.View) error {
		if v.Verdict.Level != want {
			return fmt.Errorf("%+v", v.Verdict)
		}
		return nil
	})
}

func eachRoute(t *testing.T, cfg Config, script func(c *Cluster, cfg client.Config)) {
	for name, through := range map[string]bool{"direct": false, "through": true} {
		t.Run(name, func(t *testing.T) {
			Run(t, cfg, func(_ *testing.T, c *Cluster) { script(c, client.Config{Through: through}) })
		})
	}
}

func TestAClientOutlivesItsCluster(t *testing.T) {
	testkit.Slow(t)
	eachRoute(t, Config{}, func(c *Cluster, cfg client.Config) {
		ctx, cl := context.Background(), c.NewClient(cfg)
		old := bucketWith(c, cl, "first")
		for generation := range 6 {
			_, version, _, err := old.GetVersion(ctx, "k")
			c.Must(err)
			loseDisks(c.Nodes(), 5*time.Second)
			bucketWith(c, c.NewClient(client.Config{}), fmt.Sprint(generation))
			if generation%2 == 0 { // otherwise the first call is the one that opens the bucket
				wantReplaced(c, old)
			}
			b, err := cl.Bucket(ctx, "b")
			c.Must(err)
			wantReplaced(c, old)
			if _, err := b.CompareAndSwap(ctx, "k", version, nil); !errors.Is(err, kv.ErrConflict) {
				c.Fatalf("a swap with a version of the old cluster: got %v, want %v", err, kv.ErrConflict)
			}
			awaitValue(c, b, fmt.Sprint(generation))
			old = b
		}
	})
}

// After a power cut, the first node starts before the others, with an empty disk.
func TestAClientReturnsToItsCluster(t *testing.T) {
	testkit.Slow(t)
	eachRoute(t, Config{Nodes: 1}, func(c *Cluster, cfg client.Config) {
		founders, others := growTo(c, 3)
		cl := c.NewClient(cfg)
		b := bucketWith(c, cl, "real")
		for _, n := range others {
			n.Kill()
		}
		loseDisks(founders, 5*time.Second)
		awaitState(c, founders, "serving", "")
		wantReplaced(c, b)
		for _, n := range others {
			n.Start()
		}
		awaitState(c, founders, "waiting", "second cluster")
		awaitValue(c, b, "real")
		c.Await("the client opens buckets of the first cluster", time.Minute, func() (err error) {
			b, err = cl.Bucket(context.Background(), "b")
			return err
		})
		awaitValue(c, b, "real")
	})
}

func TestAClientIgnoresASecondClusterWhileItsOwnAnswers(t *testing.T) {
	testkit.Slow(t)
	eachRoute(t, Config{Nodes: 1}, func(c *Cluster, cfg client.Config) {
		founders, others := growTo(c, 3)
		cl := c.NewClient(cfg)
		bucketWith(c, cl, "real")
		for _, n := range others {
			c.Cut(founders[0], n)
		}
		loseDisks(founders, 5*time.Second)
		bucketWith(c, c.NewClient(client.Config{Addrs: []string{founders[0].Addr}}), "second")
		for range 10 {
			_, err := cl.Status(context.Background()) // calls every node
			c.Must(err)
			b, err := cl.Bucket(context.Background(), "b")
			c.Must(err)
			awaitValue(c, b, "real")
		}
	})
}

func TestAClientNoticesThatASplitWasRolledBack(t *testing.T) {
	Run(t, Config{Nodes: 1}, func(t *testing.T, c *Cluster) {
		ctx, n1, snapshot := context.Background(), c.Nodes()[0], t.TempDir()
		old := bucketWith(c, c.Admin, "kept")
		n1.Stop()
		c.Must(os.CopyFS(snapshot, os.DirFS(n1.Disk.Dir())))
		n1.Start()
		c.AwaitHealthy()
		_, err := c.Admin.SplitShard(ctx, 1)
		c.Must(err)
		c.AwaitHealthy()
		n1.Stop()
		n1.Disk.Wipe()
		c.Must(os.CopyFS(n1.Disk.Dir(), os.DirFS(snapshot)))
		n1.Start()
		wantReplaced(c, old)
		b, err := c.Admin.Bucket(ctx, "b")
		c.Must(err)
		awaitValue(c, b, "kept")
	})
}

// The node that checks the bucket's ID has not seen it since its start, and cannot ask.
func TestShardsServeKnownBucketsWithoutTheMetaGroup(t *testing.T) {
	testkit.Slow(t)
	Run(t, Config{Nodes: 9, Shards: 9, Replicas: 1}, func(_ *testing.T, c *Cluster) {
		b := bucketWith(c, c.Admin, "")
		c.AwaitHealthy()
		m := c.Map()
		_, id := b.ID()
		key, holder := "", m.Meta.Replicas[0]
		for m.Meta.Holds(holder) {
			key += "k"
			holder = m.Group(m.ShardOfKey(id, key)).Replicas[0]
		}
		c.Must(b.Set(context.Background(), key, nil))
		c.Node(holder).Stop()
		c.Node(holder).Start()
		c.AwaitHealthy()
		for _, name := range m.Meta.Replicas {
			c.Unplug(c.Node(name))
		}
		c.Must(b.Set(context.Background(), key, []byte("served")))
	})
}
