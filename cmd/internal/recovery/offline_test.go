package recovery

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"go.uber.org/goleak"

	"github.com/manykv/manykv/cluster"
	"github.com/manykv/manykv/cluster/testcluster"
	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/fsm/catalogue"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/numbering"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// copyOf copies a data directory.
func copyOf(t testing.TB, dir string) string {
	t.Helper()
	to := filepath.Join(t.TempDir(), "copy")
	testkit.Must(t, os.CopyFS(to, os.DirFS(dir)))
	return to
}

// replace replaces a part of a data directory by that of another.
func replace(t testing.TB, dir, part, from string) {
	t.Helper()
	testkit.Must(t, os.RemoveAll(filepath.Join(dir, part)))
	testkit.Must(t, os.CopyFS(filepath.Join(dir, part), os.DirFS(filepath.Join(from, part))))
}

// editIdentity replaces text in a node's identity.json, and its checksum.
func editIdentity(t testing.TB, dir, old, text string) {
	t.Helper()
	path := filepath.Join(dir, "identity.json")
	b, err := os.ReadFile(path)
	testkit.Must(t, err)
	body := string(b[:strings.LastIndex(string(b), "\ncrc32c ")])
	if !strings.Contains(body, old) {
		t.Fatalf("got\n%s\nwithout %s", body, old)
	}
	body = strings.Replace(body, old, text, 1)
	sum := crc32.Checksum([]byte(body), crc32.MakeTable(crc32.Castagnoli))
	testkit.Must(t, os.WriteFile(path, fmt.Appendf(nil, "%s\ncrc32c %08x\n", body, sum), 0o600))
}

func TestMain(m *testing.M) {
	goleak.VerifyTestMain(m, goleak.IgnoreAnyFunction("github.com/hashicorp/memberlist.(*Memberlist).probeNode"))
}

// filesOf describes all files of a directory, so that any change is visible.
func filesOf(t testing.TB, dir string) (files []string) {
	t.Helper()
	testkit.Must(t, filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		testkit.Must(t, err)
		info, err := e.Info()
		testkit.Must(t, err)
		files = append(files, fmt.Sprint(path, info.Mode(), info.Size(), info.ModTime()))
		return nil
	}))
	return files
}

// TestDirectories examines the remains of one node: directories that cannot be used, and
// directories that have lost some of their files.
func TestDirectories(t *testing.T) {
	testkit.Slow(t)
	virtual.Run(t, func(t *testing.T) {
		c := startCluster(t, 1, func(cfg *cluster.Config) { cfg.Shards = 2 })
		cl := c.client()
		testkit.Must(t, cl.CreateBucket(t.Context(), "files"))
		_, files := bucket(t, cl, "files").ID()
		first, second := pairs(100, "first"), make([][]kv.Pair, 10)
		testkit.Must(t, bucket(t, cl, "files").SetMany(t.Context(), first))
		c.Stop(0)
		early := copyOf(t, c.Configs[0].DataDir)
		c.Start(0)
		for i := range second {
			second[i] = pairs(900, fmt.Sprintf("second%d", i))
			testkit.Must(t, bucket(t, c.client(), "files").SetMany(t.Context(), second[i]))
		}
		c.Stop(0)
		late := c.Configs[0].DataDir
		before := filesOf(t, late)

		for _, bad := range []struct {
			name string
			make func(dir string)
			want string
		}{
			{"another cluster", func(dir string) { editIdentity(t, dir, `"cluster": `, `"cluster": 1, "was": `) }, "one cluster at a time"},
			{"a newer version", func(dir string) { editIdentity(t, dir, `"version": `, `"version": 9`) }, "newer version"},
			{"an empty directory", func(dir string) { testkit.Must(t, os.Remove(filepath.Join(dir, "identity.json"))) }, "no data directory"},
			{"without a store", func(dir string) { testkit.Must(t, os.RemoveAll(filepath.Join(dir, "store"))) }, "leave it out"},
			{"never a member", func(dir string) { editIdentity(t, dir, `"founded": true`, `"founded": false`) }, "never was a member"},
		} {
			dir := copyOf(t, late)
			bad.make(dir)
			if _, err := Examine(t.Context(), []string{late, dir}, Options{}, &Progress{}); err == nil || !strings.Contains(err.Error(), bad.want) {
				t.Errorf("%s: got %v, want %q", bad.name, err, bad.want)
			}
		}

		whole := examine(t, []string{late, early})
		for _, s := range whole.Shards {
			if s.From != late || !s.Complete || s.Committed != s.Last {
				t.Errorf("got %+v, want the newer copy, with nothing missing", s)
			}
		}
		shorter := copyOf(t, late)
		replace(t, shorter, "journal", early)
		damaged := copyOf(t, late)
		testkit.Must(t, os.RemoveAll(filepath.Join(damaged, "journal")))
		for dir, want := range map[string]string{shorter: "the log lost entries", damaged: "a part of its log cannot be used"} {
			p := examine(t, []string{dir})
			if got := p.Directories[0].Problem; !strings.Contains(got, want) {
				t.Errorf("got the problem %q, want %q", got, want)
			}
			if s := p.Shards[1]; s.Complete || s.Last.Index != whole.Shards[1].Last.Index {
				t.Errorf("got %+v, want what the store has, %+v, and that more may be missing", s, whole.Shards[1].Last)
			}
		}

		// After a crash the store is older than the log.
		crashed := copyOf(t, late)
		replace(t, crashed, "store", early)
		p := examine(t, []string{crashed})
		if s := p.Shards[1]; s.Last != whole.Shards[1].Last || s.Committed.Index > s.Last.Index {
			t.Errorf("got %+v, want the log up to %+v", s, whole.Shards[1].Last)
		}
		damagedFiles(t, late, early, whole, append([][]kv.Pair{first}, second...))
		unfinished(t, examine(t, []string{late}))
		withoutNames(t, examine(t, []string{late}), files)
		if !slices.Equal(filesOf(t, late), before) {
			t.Error("a directory was changed that should only be read")
		}
	})
}

// flip damages a byte of the largest matching file, at the given tenth of its length, and returns
// the file's name.
func flip(t testing.TB, pattern string, tenths int) (name string) {
	t.Helper()
	files, err := filepath.Glob(pattern)
	testkit.Must(t, err)
	var content []byte
	used := 0
	for _, f := range files {
		b, err := os.ReadFile(f)
		testkit.Must(t, err)
		if n := len(bytes.TrimRight(b, "\x00")); n > used {
			name = f
			content = b
			used = n
		}
	}
	content[used*tenths/10] ^= 0xff
	testkit.Must(t, os.WriteFile(name, content, 0o600))
	return name
}

// damagedFiles checks that damage costs only what was in the damaged part.
func damagedFiles(t *testing.T, late, early string, whole *Plan, written [][]kv.Pair) {
	t.Helper()
	votes := copyOf(t, late)
	testkit.Must(t, os.Remove(filepath.Join(votes, "votes.db")))
	table := copyOf(t, late)
	flip(t, filepath.Join(table, "store", "*.sst"), 3)
	missing := copyOf(t, late)
	testkit.Must(t, os.Remove(flip(t, filepath.Join(missing, "store", "*.sst"), 3)))
	for dir, want := range map[string]string{
		votes: "unknown whether acknowledged entries are missing", table: "comes from the log", missing: "comes from the log",
	} {
		p := examine(t, []string{dir})
		if got := p.Directories[0].Problem; !strings.Contains(got, want) {
			t.Errorf("got the problem %q, want %q", got, want)
		}
		for i, s := range p.Shards {
			if s.From != dir || s.Last.Index != whole.Shards[i].Last.Index {
				t.Errorf("%s: got %+v, want all up to %+v", want, s, whole.Shards[i].Last)
			}
		}
	}

	// A replica is checked even if another one is used.
	if got := examine(t, []string{late, table}).Directories[1].Problem; !strings.Contains(got, "is unreadable") {
		t.Errorf("got the problem %q, want that a shard is unreadable", got)
	}
	notIntact := 0
	for _, s := range examine(t, []string{table}).Shards {
		notIntact += s.Survivors - s.Intact
	}
	if notIntact != 1 {
		t.Errorf("got %d survivors that are not intact, want 1", notIntact)
	}

	// Without the log, the shard with the damaged block is lost.
	testkit.Must(t, os.RemoveAll(filepath.Join(table, "journal")))
	p := examine(t, []string{table})
	lost := p.Lost()
	if len(lost) != 1 || p.Shards[lost[0]].Unreadable != 1 || !strings.Contains(p.Directories[0].Problem, fmt.Sprintf("shard %d is unreadable", lost[0])) {
		t.Fatalf("got the lost shards %v and the problem %q, want one lost shard", lost, p.Directories[0].Problem)
	}
	old := whole.first
	files := bucket(t, build(t, p, "new", []string{testcluster.FreeAddr(t)}).client(), "files")
	_, id := files.ID()
	expect(t, files, slices.Concat(written...), func(key string) bool { return old.ShardOfKey(id, key) != lost[0] })
	// An older copy of the shard is better than none.
	if s := examine(t, []string{table, early}).Shards[lost[0]]; s.From != early {
		t.Errorf("got %+v, want the older copy", s)
	}

	// After a crash, what follows the store is only in the log.
	journal := copyOf(t, late)
	replace(t, journal, "store", early)
	flip(t, filepath.Join(journal, "journal", "*.wal"), 9)
	p = examine(t, []string{journal})
	if got := p.Directories[0].Problem; !strings.Contains(got, "the first one written after 2") {
		t.Errorf("got the problem %q, want that the log is damaged, and from when on", got)
	}
	files = bucket(t, build(t, p, "new", []string{testcluster.FreeAddr(t)}).client(), "files")
	expect(t, files, slices.Concat(written[:9]...), nil)
}

// unfinished checks that nodes, and the next recovery, refuse what an interrupted recovery leaves.
func unfinished(t *testing.T, p *Plan) {
	t.Helper()
	ctx, cancel := context.WithCancelCause(t.Context())
	interrupted := errors.New("interrupted")
	cancel(interrupted)
	target := Target{Dir: t.TempDir(), Cluster: "new", Nodes: []Node{{"n1", "127.0.0.1:7400"}}}
	if err := p.Build(ctx, target, &Progress{}); !errors.Is(err, interrupted) {
		t.Fatalf("got %v, want %v", err, interrupted)
	}
	if err := target.CheckEmpty(); err == nil || !strings.Contains(err.Error(), "did not finish") {
		t.Errorf("got %v, want that a recovery did not finish", err)
	}
	if _, err := cluster.OpenStopped(target.data(target.Nodes[0])); err == nil {
		t.Error("an incomplete directory is taken for a node's")
	}
}

// withoutNames checks that buckets return under other names if no replica of the meta group is
// left.
func withoutNames(t *testing.T, p *Plan, id uint64) {
	t.Helper()
	p.Shards[sharding.Meta] = Shard{}
	target := Target{Dir: t.TempDir(), Cluster: "new", Nodes: []Node{{"n1", "127.0.0.1:7400"}}}
	testkit.Must(t, p.Build(t.Context(), target, &Progress{}))
	again := examine(t, []string{target.data(target.Nodes[0])})
	for _, s := range again.Shards {
		if !s.Complete || s.Last.Index < numbering.Leap || s.Replicas != 1 {
			t.Errorf("got %+v of a new cluster, want all of it", s)
		}
	}
	node := again.found[0].node
	catalog, err := node.Store.Catalogue()
	testkit.Must(t, err)
	names, err := catalog.BucketIDs()
	testkit.Must(t, err)
	if want := map[string]uint64{fmt.Sprint("recovered-", id): id}; !maps.Equal(names, want) || catalog.LastBucket() < max(id, numbering.Leap) {
		t.Errorf("got buckets %v up to %d, want %v, and the next ones above", names, catalog.LastBucket(), want)
	}
}

// TestReplicasOfDifferentMoments: some shards know of buckets that were created or deleted after the
// last entry of others.
func TestReplicasOfDifferentMoments(t *testing.T) {
	t.Parallel()
	m, err := cluster.CreateMember(filepath.Join(t.TempDir(), "n1"), "n1", "127.0.0.1:7400")
	testkit.Must(t, err)
	defer func() { testkit.Must(t, m.Close()) }()
	first, err := sharding.Found(1, []sharding.Node{m.Node}, 2, 3)
	testkit.Must(t, err)
	b := &builder{
		plan:    &Plan{first: first, Shards: make([]Shard, 3), version: codec.NewestVersion},
		members: []*cluster.Member{m}, at: []*cluster.Member{m, m, m}, copied: &Progress{},
	}
	apply := func(s sharding.Shard, commands ...[]byte) {
		t.Helper()
		for i, c := range commands {
			testkit.Must(t, apply(m.Store, s, fsm.Entry{Index: uint64(i + 1), Term: 1, Command: c}))
		}
	}
	set := func(bucket uint64) []byte {
		return codec.AppendSet(nil, codec.Origin{}, bucket, []kv.Pair{{Key: "k", Value: []byte("v")}})
	}
	all := codec.AppendLead(nil, 0, sharding.Slots-1)
	apply(0, catalogue.AppendInit(nil, first), catalogue.AppendCreateBucket(nil, "kept"), catalogue.AppendCreateBucket(nil, "deleted later"),
		catalogue.AppendCreateBucket(nil, "deleted"), catalogue.AppendDeleteBucket(nil, "deleted", 0), catalogue.AppendDropped(nil, 3, 1), catalogue.AppendDropped(nil, 3, 2))
	apply(1, all, set(1), set(2), set(3), set(4), set(5))
	apply(2, all, set(1), codec.AppendDrop(nil, 2), codec.AppendDrop(nil, 5))
	testkit.Must(t, b.reconcile())

	catalog, err := m.Store.Catalogue()
	testkit.Must(t, err)
	names, err := catalog.BucketIDs()
	testkit.Must(t, err)
	if want := map[string]uint64{"kept": 1, "recovered-4": 4}; !maps.Equal(names, want) || catalog.Version() != codec.NewestVersion {
		t.Errorf("got buckets %v and format %d, want %v and %d", names, catalog.Version(), want, codec.NewestVersion)
	}
	for s, want := range map[sharding.Shard][]uint64{1: {1, 4}, 2: {1}} {
		data, err := m.Store.Data(s)
		testkit.Must(t, err)
		filled, dropped, err := data.Buckets()
		if err != nil || !slices.Equal(filled, want) || !slices.Equal(dropped, []uint64{2, 3, 5}) {
			t.Errorf("shard %d: got buckets %v without %v, %v, want %v without 2, 3 and 5", s, filled, dropped, err, want)
		}
	}
}

func TestTargets(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for _, c := range []struct {
		cluster string
		nodes   []Node
		want    string // "": it is valid
	}{
		{"new", []Node{{"n1", "a:1"}, {"n2", "a:2"}}, ""},
		{"New", []Node{{"n1", "a:1"}}, `"New"`},
		{"new", []Node{{"../n1", "a:1"}}, `"../n1"`},
		{"new", []Node{{"n1", "a:1"}, {"n1", "a:2"}}, "of its own"},
		{"new", []Node{{"n1", "a:1"}, {"n2", "a:1"}}, "of its own"},
		{"new", []Node{{"certs", "a:1"}}, "none may be named certs"},
		{"new", []Node{{"n1", "a"}}, "missing port"},
		{"new", nil, "0 nodes"},
	} {
		err := (&Target{Dir: dir, Cluster: c.cluster, Nodes: c.nodes}).Validate()
		if c.want == "" && err != nil || c.want != "" && (err == nil || !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%s with %v: got %v, want %q", c.cluster, c.nodes, err, c.want)
		}
	}
	target := Target{Dir: dir, Nodes: []Node{{Name: "n1"}}}
	testkit.Must(t, os.MkdirAll(filepath.Join(dir, "n1", "lost+found"), 0o700)) // as on a mounted volume
	testkit.Must(t, target.CheckEmpty())
	testkit.Must(t, target.checkRoom([]int64{1}))
	if err := target.checkRoom([]int64{1 << 60}); err == nil || !strings.Contains(err.Error(), "MB free") {
		t.Errorf("got %v, want that the disk is too small", err)
	}
	testkit.Must(t, os.WriteFile(filepath.Join(dir, "n1", "file"), nil, 0o600))
	if err := target.CheckEmpty(); err == nil {
		t.Error("a directory with a file is taken for empty")
	}
}
