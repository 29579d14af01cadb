package recovery

import (
	"maps"
	"path/filepath"
	"slices"
	"testing"

	"github.com/manykv/manykv/cluster"
	"github.com/manykv/manykv/cluster/testcluster"
	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/fsm/catalogue"
	"github.com/manykv/manykv/internal/bucketid"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

const loadName = "prices.load-20270102T030405Z-0123abcd"

// Bucket 2 replaces bucket 1, and the log of each shard ends at another step of that.
func TestShardsDisagreeAboutASwitch(t *testing.T) {
	t.Parallel()
	const lost, noLoad, loading, pending, switched, forgotten = 0, 3, 4, 5, 6, 8 // lengths of the catalogue's log
	const unloaded, loaded, halfFenced, fenced, dropped = 2, 3, 4, 5, 6          // lengths of a data shard's log
	type ids = map[string]uint64
	for name, c := range map[string]struct {
		ends [3]int
		want ids
	}{
		"not begun":                  {[3]int{loading, loaded, loaded}, ids{"prices": 1, loadName: 2}},
		"pending":                    {[3]int{pending, halfFenced, loaded}, ids{"prices": 2, "recovered-1": 1}},
		"pending and fenced":         {[3]int{pending, fenced, fenced}, ids{"prices": 2}},
		"pending and dropped":        {[3]int{pending, dropped, loaded}, ids{"prices": 2}},
		"an old shard":               {[3]int{switched, fenced, unloaded}, ids{"prices": 2, "recovered-1": 1}},
		"only old shards":            {[3]int{forgotten, unloaded, unloaded}, ids{"prices": 2, "recovered-1": 1}},
		"old catalogue, half fenced": {[3]int{loading, halfFenced, loaded}, ids{"prices": 1, loadName: 2}},
		"old catalogue, fenced":      {[3]int{loading, fenced, loaded}, ids{"prices": 1, "recovered-2": 2}},
		"old catalogue, dropped":     {[3]int{loading, dropped, fenced}, ids{"prices": 2}},
		"unknown load":               {[3]int{noLoad, dropped, loaded}, ids{"recovered-2": 2}},
		"no catalogue":               {[3]int{lost, fenced, loaded}, ids{"recovered-1": 1, "recovered-2": 2}},
	} {
		t.Run(name, func(t *testing.T) {
			b := builderAmidSwitch(t, c.ends)
			testkit.Must(t, b.reconcile())
			if got, err := b.catalog.BucketIDs(); err != nil || !maps.Equal(got, c.want) || b.catalog.BucketCount() != len(c.want) {
				t.Fatalf("got %d buckets %v, %v, want %v", b.catalog.BucketCount(), got, err, c.want)
			}
			for name := range c.want {
				expectUsable(t, b, name)
			}
		})
	}
}

// The catalogue knows two loads. The shards know that the later one was published first, and then replaced by the earlier one.
func TestASupersededLoadDoesNotGetTheName(t *testing.T) {
	t.Parallel()
	const loading, dropped = 4, 6 // as in TestShardsDisagreeAboutASwitch
	b := builderAmidSwitch(t, [3]int{loading, dropped, dropped})
	extend := func(s sharding.Shard, commands ...[]byte) {
		for _, command := range commands {
			last := &b.plan.Shards[s].Last
			last.Index++
			testkit.Must(t, apply(b.at[s].Store, s, fsm.Entry{Index: last.Index, Term: 1, Command: command}))
		}
	}
	extend(sharding.Meta, catalogue.AppendCreateBucket(nil, "prices.load-20270102T040405Z-0123abcd"))
	for s := sharding.Shard(1); s <= 2; s++ {
		extend(s, codec.AppendSet(nil, codec.Origin{}, 3, pairs(1, "superseded")),
			fsm.AppendFence(nil, catalogue.Fence{Handle: bucketid.Handle(3, 3), Replaced: true}))
	}
	testkit.Must(t, b.reconcile())
	want := map[string]uint64{"prices": 2, "recovered-3": 3}
	if got, err := b.catalog.BucketIDs(); err != nil || !maps.Equal(got, want) {
		t.Fatalf("got the buckets %v, %v, want %v", got, err, want)
	}
}

// The copy of a held bucket may lack its last writes, so the bucket keeps its name.
func TestAHoldIsEnded(t *testing.T) {
	t.Parallel()
	const loading, loaded, halfFenced = 4, 3, 4 // as in TestShardsDisagreeAboutASwitch
	b := builderAmidSwitch(t, [3]int{loading, halfFenced, loaded})
	hold := catalogue.SwitchRequest{From: loadName, To: "prices", Source: bucketid.Handle(2, 1), Target: bucketid.Handle(1, 1), Step: catalogue.BeginHold}
	b.plan.Shards[sharding.Meta].Last.Index++
	entry := fsm.Entry{Index: loading + 1, Term: 1, Command: catalogue.AppendBeginSwitch(nil, hold)}
	testkit.Must(t, apply(b.at[sharding.Meta].Store, sharding.Meta, entry))
	testkit.Must(t, b.reconcile())
	want := map[string]uint64{"prices": 1, loadName: 2}
	if got, err := b.catalog.BucketIDs(); err != nil || !maps.Equal(got, want) {
		t.Fatalf("got the buckets %v, %v, want %v", got, err, want)
	}
	expectUsable(t, b, "prices")
}

// builderAmidSwitch returns a builder whose shards have applied the first entries of a replacement.
func builderAmidSwitch(t *testing.T, ends [3]int) *builder {
	m, err := cluster.CreateMember(filepath.Join(t.TempDir(), "n1"), "n1", "127.0.0.1:7400")
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, m.Close()) })
	first, err := sharding.Found(1, []sharding.Node{m.Node}, 2, 3)
	testkit.Must(t, err)
	published := catalogue.Binding{Handle: bucketid.Handle(2, 2)}
	meta := [][]byte{
		catalogue.AppendInit(nil, first), catalogue.AppendRise(nil, codec.NewestVersion, first.Epoch),
		catalogue.AppendCreateBucket(nil, "prices"), catalogue.AppendCreateBucket(nil, loadName),
		catalogue.AppendBeginSwitch(nil, catalogue.SwitchRequest{From: loadName, To: "prices", Source: bucketid.Handle(2, 1), Target: bucketid.Handle(1, 1)}),
		catalogue.AppendEndSwitch(nil, catalogue.Switch{Renames: []catalogue.Rename{{Binding: published}}}),
		catalogue.AppendDropped(nil, 1, 1), catalogue.AppendDropped(nil, 1, 2),
	}
	data := [][]byte{
		codec.AppendLead(nil, 0, sharding.Slots-1),
		codec.AppendSet(nil, codec.Origin{}, 1, pairs(1, "old")), codec.AppendSet(nil, codec.Origin{}, 2, pairs(1, "new")),
		fsm.AppendFence(nil, catalogue.Fence{Handle: bucketid.Handle(1, 2)}), fsm.AppendFence(nil, published.Fence()),
		codec.AppendDrop(nil, 1),
	}
	plan := &Plan{first: first, Shards: make([]Shard, len(ends)), version: codec.NewestVersion}
	for s, log := range [][][]byte{meta, data, data} {
		plan.Shards[s].Last.Index = uint64(ends[s]) // none is known to be committed, so the versions are renewed
		for i, command := range log[:ends[s]] {
			testkit.Must(t, apply(m.Store, sharding.Shard(s), fsm.Entry{Index: uint64(i + 1), Term: 1, Command: command}))
		}
	}
	return &builder{plan: plan, members: []*cluster.Member{m}, at: []*cluster.Member{m, m, m}, copied: &Progress{}}
}

// expectUsable checks that all shards serve a bucket, and that nothing will drop it.
func expectUsable(t *testing.T, b *builder, name string) {
	binding, pending, err := b.catalog.LookUp(name)
	if err != nil || pending.Renames != nil {
		t.Fatalf("got the switch %+v, %v, want none", pending, err)
	}
	if got, err := b.catalog.BucketName(binding.Handle); err != nil || got != name {
		t.Errorf("the handle of %s has the name %q, %v", name, got, err)
	}
	if d, err := b.catalog.DroppingBucket(binding.ID()); err != nil || d.Bucket != 0 {
		t.Errorf("%s will be dropped: %+v, %v", name, d, err)
	}
	for s := sharding.Shard(1); s <= 2; s++ {
		data, err := b.at[s].Store.Data(s)
		testkit.Must(t, err)
		testkit.Must(t, data.CheckHandle(binding.Handle))
		if got := data.CheckHandle(binding.ID()) == nil; got != binding.Fence().AllowPlain {
			t.Errorf("shard %d accepts the plain handle of %s: got %t", s, name, got)
		}
		if _, dropped, err := data.Buckets(); err != nil || slices.Contains(dropped, binding.ID()) {
			t.Errorf("shard %d has dropped %s: %v, %v", s, name, dropped, err)
		}
	}
}

// One shard of a real node is from before a replacement that the others have.
func TestARecoveredClusterServesReplacedBuckets(t *testing.T) {
	testkit.Slow(t)
	virtual.Run(t, func(t *testing.T) {
		ctx, c := t.Context(), startCluster(t, 1, nil)
		cl := c.client()
		old, fresh := pairs(100, "old"), pairs(100, "new")
		testkit.Must(t, create(t, cl, "prices").SetMany(ctx, old))
		testkit.Must(t, create(t, cl, "next").SetMany(ctx, fresh))
		c.Stop(0)
		early := copyOf(t, c.dirs(0)[0])
		c.StartAll()
		testkit.Must(t, c.client().ReplaceBucket(ctx, "prices", "next", kv.ReplaceOptions{KeepAs: "kept"}))
		c.Stop(0)

		for stale, names := range map[sharding.Shard][2]string{sharding.Meta: {"prices", "next"}, 1: {"kept", "prices"}} {
			p, before := examine(t, c.dirs(0)), examine(t, []string{copyOf(t, early)})
			p.Shards[stale] = before.Shards[stale]
			p.found = append(p.found, before.found...)
			before.found = nil
			cl := build(t, p, "new", []string{testcluster.FreeAddr(t)}).client()
			for i, want := range [][]kv.Pair{old, fresh} {
				expect(t, bucket(t, cl, names[i]), want, nil)
				testkit.Must(t, bucket(t, cl, names[i]).SetMany(ctx, want))
			}
			testkit.Must(t, cl.ReplaceBucket(ctx, names[0], names[1], kv.ReplaceOptions{}))
			expect(t, bucket(t, cl, names[0]), fresh, nil)
		}
	})
}
