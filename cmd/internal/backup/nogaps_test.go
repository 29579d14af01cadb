package backup

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/manykv/manykv/client"
	node "github.com/manykv/manykv/cluster"
	"github.com/manykv/manykv/cluster/testcluster"
	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
	"github.com/manykv/manykv/transport/pki"
)

func (s *site) wantNothingMissed() {
	s.t.Helper()
	if strings.Contains(s.said(), "missed changes") {
		s.t.Fatal("the backup process has missed changes")
	}
}

// The values are several times the memory for events, and one entry takes several pages.
func TestOverwrittenLargeValuesLeaveNoGap(t *testing.T) {
	testkit.Slow(t)
	virtual.Run(t, func(t *testing.T) {
		s := newSite(t)
		s.follow()()
		want := make(map[string]string)
		var expire []kv.Change
		for i := range 3 {
			key := fmt.Sprint("{slot}", i)
			want[key] = strings.Repeat(fmt.Sprint(i), kv.MaxValueBytes>>i)
			s.set(key, want[key])
			expire = append(expire, kv.Change{Key: key, Do: kv.ChangeTTL, TTL: time.Hour})
		}
		_, err := s.bucket.Change(t.Context(), expire...)
		testkit.Must(t, err)
		between := s.moment()
		s.set("{slot}0", "small")
		testkit.Must(t, s.client.DeleteBucket(t.Context(), "b"))
		s.follow()
		s.wantNothingMissed()
		s.expect(between, want)

		a, err := place(t, s.dir).Archive(t.Context())
		testkit.Must(t, err)
		var moments []Moment
		for key := range want {
			testkit.Must(t, a.History(t.Context(), "b", &key, time.Time{}, func(e Event) error {
				if !e.Expires.IsZero() {
					moments = append(moments, MomentOf(e.At))
				}
				return nil
			}))
		}
		if len(moments) != len(want) || slices.Min(moments) != slices.Max(moments) {
			t.Errorf("the new TTLs have the moments %v, want the same one for each key", moments)
		}
	})
}

func TestEachStateOfTheCatalogueHasItsMoment(t *testing.T) {
	testkit.Slow(t)
	virtual.Run(t, func(t *testing.T) {
		s, ctx := newSite(t), t.Context()
		s.follow()()
		var states []Catalogue
		note := func(err error) {
			t.Helper()
			testkit.Must(t, err)
			state := Catalogue{At: MomentOf(s.moment())}
			c, err := s.client.Catalogue(ctx)
			testkit.Must(t, err)
			state.Buckets, state.Users = fromCatalogue(c)
			states = append(states, state)
		}
		addUser := func(name string) error {
			_, err := s.client.AddUser(ctx, client.NewUser{Name: name, Grants: kv.Grants{{Role: kv.RoleAdmin, Bucket: "*"}}})
			return err
		}
		s.create("brief")
		testkit.Must(t, s.client.SetQuota(ctx, "brief", 1<<30))
		testkit.Must(t, s.client.SetOrdered(ctx, "brief", true))
		testkit.Must(t, addUser("client"))
		note(addUser("brief"))
		testkit.Must(t, s.client.RemoveUser(ctx, "brief"))
		note(s.client.DeleteBucket(ctx, "brief"))
		s.create("last")
		s.follow()()

		a, err := place(t, s.dir).Archive(ctx)
		testkit.Must(t, err)
		for _, want := range states {
			p, err := a.plan(ctx, want.At)
			testkit.Must(t, err)
			got, err := a.catalogueAt(ctx, p)
			testkit.Must(t, err)
			if !reflect.DeepEqual(got.Buckets, want.Buckets) || fmt.Sprint(got.Users) != fmt.Sprint(want.Users) {
				t.Errorf("got %+v, want %+v", got, want)
			}
		}
	})
}

// The previous poll was at the moment 100,000, and the bucket was created at 100,100.
func TestABucketPrecedesItsAcknowledgementAndItsWrites(t *testing.T) {
	before := stateOf(&client.Catalogue{})
	after := stateOf(&client.Catalogue{Buckets: []coordinator.StoredBucket{{Name: "new", ID: 1}}, Revision: 1})
	sent, received := Moment(100_400).Time(), Moment(100_402).Time()
	for name, c := range map[string]struct {
		page           *wire.ChangePage
		steps          []undoStep
		created, write Moment
	}{
		"with its time": {
			page:  &wire.ChangePage{Term: 1, Now: 400, Sent: sent, Received: received},
			steps: []undoStep{{change: &wire.ShardChange{Term: 1, Time: 100}}}, created: 100_100, write: 100_100,
		},
		"from an older node": {created: 100_001, write: 100_096},
	} {
		f := followerAt()
		f.catalogue = before.Catalogue
		f.chain.CatalogueDigest, f.chain.CatalogueUntil = before.digest, 100_000
		f.addPoll(&cataloguePoll{sent: sent, received: received, before: before, state: after, page: c.page, steps: c.steps})
		write := wire.ShardChange{Term: 2, Time: 1095, Bucket: 1}
		page := &wire.ChangePage{Term: 2, Now: 1400, AfterTime: 900, Sent: sent, Received: Moment(100_420).Time()}
		f.addPage(0, page, []wire.ShardChange{write})
		if created, written := f.catalogueChanged, f.chain.Shards[0].Last; created != c.created || written != c.write {
			t.Errorf("%s: created at %d and written at %d, want %d and %d", name, created, written, c.created, c.write)
		}
	}
}

// newReplicatedSite returns a site with three nodes and two shards.
func newReplicatedSite(t *testing.T) (*site, *testcluster.Cluster[node.Config, *node.Node]) {
	c := testcluster.New(t, node.Open, 3, func(_ int, cfg *node.Config) {
		cfg.Shards = 2
		cfg.JournalBytes = node.MinJournalBytes
		cfg.AutoSplit = coordinator.AutoSplitOff
	})
	c.StartAll()
	for _, n := range c.Nodes {
		testcluster.AwaitReady(t, n)
	}
	cfg := c.ClientConfig()
	s := &site{t: t, client: c.Client(cfg), dir: filepath.Join(t.TempDir(), "archive") + "/"}
	s.options.Interval = 200 * time.Millisecond
	s.bucket = s.create("b")
	t.Cleanup(func() { t.Logf("the backup process said:\n%s", s.said()) })
	return s, c
}

// eventually repeats a call that an election or a move can make fail.
func eventually(t *testing.T, call func() error) {
	t.Helper()
	testkit.Eventually(t, func() string {
		if err := call(); err != nil {
			return err.Error()
		}
		return ""
	})
}

func TestAnotherReplicaSuppliesWhatARestartedLeaderLacks(t *testing.T) {
	testkit.Slow(t)
	virtual.Run(t, func(t *testing.T) {
		s, c := newReplicatedSite(t)
		ctx := t.Context()
		m, err := s.client.Nodes(ctx)
		testkit.Must(t, err)
		_, id := s.bucket.ID()
		shard := m.ShardOfKey(id, "k")
		start, err := s.client.ShardChanges(ctx, shard, wire.FromNow, 1)
		testkit.Must(t, err)
		s.set("k", "v")
		written, err := s.client.ShardChanges(ctx, shard, wire.FromNow, 1)
		testkit.Must(t, err)
		for _, n := range m.Nodes {
			testkit.Await(t, "the replica has applied the write", func() bool {
				index, _, _, _, err := s.client.Hash(ctx, n.ID, shard)
				return err == nil && index >= written.Next
			})
		}
		for i := range 2 {
			c.Stop(i)
			c.Start(i)
			testcluster.AwaitReady(t, c.Nodes[i])
		}
		eventually(t, func() error { return s.client.DrainNode(ctx, c.Configs[2].Name) })
		testkit.Await(t, "a restarted replica leads", func() bool {
			page, err := s.client.ShardChanges(ctx, shard, start.Next, pageBytes)
			return err == nil && page.Gone && page.Restarted
		})
		var page *wire.ChangePage
		eventually(t, func() (err error) {
			page, err = s.client.ReadChanges(ctx, wire.ChangeRequest{Shard: shard, After: start.Next, MaxBytes: pageBytes})
			if err == nil && page.Gone {
				return errors.New("no replica has supplied the write in time")
			}
			return err
		})
		changes, err := wire.ShardChanges(nil, page.Changes)
		if err != nil || len(changes) != 1 || string(changes[0].Value) != "v" || page.AfterTime != start.NextTime {
			t.Errorf("got %+v, %v, want the write", page, err)
		}
	})
}

// wantAllWritesArchived runs operations under constant writes, which the backup process must not miss.
func (s *site) wantAllWritesArchived(operations func()) {
	t := s.t
	s.follow()
	writing, stop := context.WithCancel(t.Context())
	var writer sync.WaitGroup
	defer writer.Wait()
	defer stop()
	var acknowledged []string
	writer.Go(func() {
		for n := 0; wait.For(writing, 10*time.Millisecond); n++ {
			if key := fmt.Sprint(n); s.bucket.Set(writing, key, []byte(key)) == nil {
				acknowledged = append(acknowledged, key)
			}
		}
	})
	operations()
	s.await(time.Now().Add(time.Second))
	stop()
	writer.Wait()
	s.await(time.Now().Add(time.Second))
	s.wantNothingMissed()
	got, err := s.restore(place(t, s.dir), time.Time{})
	testkit.Must(t, err)
	for _, key := range acknowledged {
		if got[key] != key {
			t.Fatalf("key %s has %q after the restore", key, got[key])
		}
	}
}

func TestOperationsUnderLoadMissNoChanges(t *testing.T) {
	testkit.Slow(t)
	virtual.Run(t, func(t *testing.T) {
		s, c := newReplicatedSite(t)
		s.wantAllWritesArchived(func() {
			ended, cancel := context.WithCancel(t.Context())
			cancel()
			testkit.Must(t, c.Nodes[0].Close(ended)) // without handing over, so the others must elect leaders
			for i := range c.Nodes {
				c.Stop(i)
				s.await(time.Now())
				c.Start(i)
				testcluster.AwaitReady(t, c.Nodes[i])
			}
			const child sharding.Shard = 3
			testkit.Await(t, "a shard has split", func() bool {
				m, err := s.client.Nodes(t.Context())
				if err == nil && m.Group(child) == nil && m.Splitting() == nil {
					s.client.SplitShard(t.Context(), 1)
				}
				return err == nil && m.Group(child) != nil
			})
			eventually(t, func() error { return s.client.DrainNode(t.Context(), c.Configs[0].Name) })
		})
	})
}

// The journals overflow first, so the new replicas start from snapshots, without earlier changes.
func TestMovesUnderLoadMissNoChanges(t *testing.T) {
	testkit.Slow(t)
	virtual.Run(t, func(t *testing.T) {
		s, c := newReplicatedSite(t)
		for i := range 3 * node.MinJournalBytes >> 20 {
			s.set(fmt.Sprint("filler", i%8), strings.Repeat("v", 1<<20))
		}
		s.wantAllWritesArchived(func() { s.replaceNode(c, c.Configs[0].Name) })
	})
}

// replaceNode adds a node, and waits until all replicas have left an old one.
func (s *site) replaceNode(c *testcluster.Cluster[node.Config, *node.Node], old string) {
	t, ctx := s.t, s.t.Context()
	name, addr := old+"-new", testcluster.FreeAddr(t)
	testkit.Must(t, pki.IssueNode(testcluster.Certs(c.Dir), name, nil))
	c.Start(c.Add(testcluster.NodeConfig[node.Config](c.Dir, name, addr, []string{c.Configs[len(c.Configs)-1].Listen})))
	eventually(t, func() error {
		m, err := s.client.Nodes(ctx)
		has := func(name string) bool {
			return slices.ContainsFunc(m.Nodes, func(n sharding.Node) bool { return string(n.ID) == name })
		}
		switch {
		case err != nil:
			return err
		case !has(name):
			return errors.Join(errors.New("the new node is missing"), s.client.AddNode(ctx, addr))
		case has(old):
			return errors.Join(errors.New("the old node is left"), s.client.RemoveNode(ctx, old))
		}
		return nil
	})
}
