package backup

import (
	"errors"
	"io"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/manykv/manykv/client"
	node "github.com/manykv/manykv/cluster"
	"github.com/manykv/manykv/cluster/testcluster"
	"github.com/manykv/manykv/cmd/internal/transfer"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/kvtest"
)

// backUp makes a single backup, and opens it.
func backUp(t *testing.T, c *client.Client) *Reader {
	file := place(t, filepath.Join(t.TempDir(), "a.backup"))
	_, err := file.Write(t.Context(), 0, func(w io.Writer) error {
		_, err := Config{}.Make(t.Context(), c, w)
		return err
	})
	testkit.Must(t, err)
	r, _, done, err := file.Open(t.Context())
	testkit.Must(t, err)
	t.Cleanup(done)
	return r
}

func TestARestoreGivesNothingBackSilently(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s, other, ctx := newSite(t), startCluster(t), t.Context()
		add := func(c *client.Client, name string, role kv.Role, bucket string) {
			_, err := c.AddUser(ctx, client.NewUser{Name: name, Grants: kv.Grants{{Role: role, Bucket: bucket}}})
			testkit.Must(t, err)
		}
		add(other, "client", kv.RoleAdmin, "*")
		add(s.client, "client", kv.RoleAdmin, "*")
		add(s.client, "leaked", kv.RoleWrite, "b")
		add(s.client, "shop", kv.RoleRead, "b-*")
		testkit.Must(t, s.client.SetQuota(ctx, "b", 1000))
		r := backUp(t, s.client)
		restore := func(to *client.Client, o RestoreOptions, says ...string) *Restored {
			t.Helper()
			var notes string
			done, err := Config{Note: func(text string) { notes += text + "\n" }}.Restore(ctx, r, to, o)
			testkit.Must(t, err)
			for _, want := range says {
				if !strings.Contains(notes, want+"\n") {
					t.Errorf("got the notes %q, want %q", notes, want)
				}
			}
			return done
		}

		testkit.Must(t, s.client.RemoveUser(ctx, "leaked"))
		testkit.Must(t, s.client.SetQuota(ctx, "b", 0))
		done := restore(s.client, RestoreOptions{Existing: true}, "changed or removed: b")
		users, err := s.client.Users(ctx)
		if err != nil || len(users) != 2 || !slices.Equal(done.UsersOmitted, []string{"leaked"}) {
			t.Errorf("got %+v and the users %v, %v, want that leaked stays removed", done, users, err)
		}
		wantQuota(t, s.client, "b", 0)
		restore(s.client, RestoreOptions{Bucket: "b", As: "b-before"}, "restored buckets: shop (read b-*)")

		// Repeating a killed restore completes it.
		testkit.Must(t, s.client.SetQuota(ctx, "b", liftedQuota))
		restore(s.client, RestoreOptions{Existing: true})
		wantQuota(t, s.client, "b", 1000)
		testkit.Must(t, other.CreateBucketWith(ctx, "b", kv.BucketOptions{HashTags: true}))
		done = restore(other, RestoreOptions{Existing: true}, "get the one in the backup: b")
		wantQuota(t, other, "b", 1000)
		if users, err := other.Users(ctx); err != nil || len(users) != 1 || !slices.Equal(done.UsersOmitted, []string{"leaked", "shop"}) {
			t.Errorf("got %+v and the users %v, %v, want that the other cluster keeps its only user", done, users, err)
		}
		restore(other, RestoreOptions{Existing: true, AddUsers: true})
		if users, err := other.Users(ctx); err != nil || len(users) != 3 {
			t.Errorf("got the users %v, %v, want all three", users, err)
		}
	})
}

// archived stops the backup process once it has all writes, and returns the archive.
func (s *site) archived(stop func()) *Archive {
	s.await(time.Now().Add(time.Second))
	stop()
	a, err := place(s.t, s.dir).Archive(s.t.Context())
	testkit.Must(s.t, err)
	return a
}

func TestTheSummaryCountsTheResult(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s, ctx := newSite(t), t.Context()
		s.set("deleted", "1", "changed", "1")
		testkit.Must(t, s.create("unchanged").Set(ctx, "k", nil))
		stop := s.follow()
		s.set("changed", "2", "changed", "3", "x", "1", "y", "1", "z", "1")
		testkit.Must(t, s.bucket.Delete(ctx, "deleted"))
		done, err := Config{}.RestoreAt(ctx, s.archived(stop), time.Time{}, startCluster(t), RestoreOptions{})
		if err != nil || done.Pairs != 5 || done.Expired != 0 {
			t.Errorf("got %+v, %v, want 5 pairs", done, err)
		}
	})
}

func TestARestoreWarnsOfWritesThatItOmits(t *testing.T) {
	testkit.Slow(t)
	virtual.Run(t, func(t *testing.T) {
		s, ctx := newSite(t), t.Context()
		a := s.archived(s.follow())
		last, err := a.peek(ctx, a.lastSegment())
		testkit.Must(t, err)

		// In one more segment, all shards but one are dead.
		c := last.Chain
		c.Number++
		c.Previous, c.ID = c.ID, "next"
		written := c.newestChange() + 60_000
		c.Shards[0].Until, c.Shards[0].Last = written, written
		next := &segment{manifest: Manifest{Cluster: last.Cluster, Chain: c}}
		testkit.Must(t, a.place.write(ctx, segmentName(c.Number), &next.manifest, next.writeTo))
		a, err = a.place.Archive(ctx)
		testkit.Must(t, err)

		var notes string
		cfg := Config{Note: func(text string) { notes += text }}
		done, err := cfg.RestoreAt(ctx, a, time.Time{}, s.client, RestoreOptions{Bucket: "b", As: "restored"})
		testkit.Must(t, err)
		want := written.String() + "; --latest-per-shard"
		if MomentOf(done.Omitted) != written || !strings.Contains(notes, want) {
			t.Errorf("got %+v and the notes %q, want a warning with %q", done, notes, want)
		}
	})
}

func TestAnExpiredPairDeletesItsKeyInAnExistingBucket(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s, ctx := newSite(t), t.Context()
		s.set("lasting", "old")
		testkit.Must(t, s.bucket.Expiring(5*time.Second).Set(ctx, "session", []byte("old")))
		r := backUp(t, s.client)
		s.set("lasting", "new", "session", "new", "other", "new")
		time.Sleep(6 * time.Second)

		done, err := Config{}.Restore(ctx, r, s.client, RestoreOptions{Bucket: "b", Existing: true})
		testkit.Must(t, err)
		got, want := contentOf(t, s.client, "b"), map[string]string{"lasting": "old", "other": "new"}
		if !maps.Equal(got, want) || done.Pairs != 1 || done.Expired != 1 {
			t.Errorf("got %v and %+v, want %v and one expired pair", got, done, want)
		}
	})
}

func TestOnlyAKeysLastPairCountsAsExpired(t *testing.T) {
	to := &destination{}
	s := &restoreRun{buckets: map[uint64]*destination{1: to}, expiredKeys: &expiredKeys{hashes: map[uint64]struct{}{}}}
	expired := func(key string) Pair { return Pair{Key: []byte(key), Expires: time.Unix(1, 0)} }
	base := []Pair{expired("unchanged"), expired("renewed"), expired("deleted"), expired("twice")}
	testkit.Must(t, s.batch(t.Context(), 1, base))
	for _, c := range []*Change{
		{Bucket: 1, Key: []byte("renewed")},
		{Bucket: 1, Key: []byte("deleted"), Deleted: true},
		{Bucket: 1, Pair: expired("twice")},
		{Bucket: 1, Pair: expired("new")},
	} {
		testkit.Must(t, s.writeChanges(t.Context(), []string{string(c.Key)}, []*Change{c}, to))
	}
	if got := len(s.expiredKeys.hashes); got != 3 {
		t.Errorf("got %d expired keys, want 3: unchanged, twice and new", got)
	}
}

func TestLowerLimitsRefuseARestoreBeforeItWrites(t *testing.T) {
	testkit.Slow(t)
	virtual.Run(t, func(t *testing.T) {
		ctx := t.Context()
		start := func(limits kv.Limits) *client.Client {
			c := testcluster.StartSingle(t, node.Open, func(_ int, cfg *node.Config) { cfg.Limits = limits })
			cfg := c.ClientConfigAt(c.Nodes[0].Addr())
			cfg.Limits.KeyBytes = kv.MaxKeyBytes
			return c.Client(cfg)
		}
		s := &site{t: t, client: start(kv.Limits{KeyBytes: 5000}), dir: t.TempDir()}
		s.options.Interval = 100 * time.Millisecond
		s.bucket = s.create("b")
		testkit.Must(t, s.create("small").Set(ctx, "k", nil))
		stop := s.follow()
		s.set(strings.Repeat("k", 5000), "a change")
		a, r := s.archived(stop), backUp(t, s.client)
		lower := map[string]kv.Limits{"max_key_bytes": {}, "max_value_bytes": {KeyBytes: 5000, ValueBytes: 7}}
		for setting, limits := range lower {
			to := start(limits)
			cfg := Config{Limits: transfer.LimitsOf(ctx, to)}
			_, err := cfg.RestoreAt(ctx, a, time.Time{}, to, RestoreOptions{})
			wantError(t, err, kv.ErrTooLarge, setting)
			_, err = cfg.Restore(ctx, r, to, RestoreOptions{})
			wantError(t, err, kv.ErrTooLarge, setting)
			done, err := cfg.RestoreAt(ctx, a, time.Time{}, to, RestoreOptions{Bucket: "small"})
			if err != nil || done.Pairs != 1 {
				t.Errorf("got %+v, %v, want the bucket that is within the limits", done, err)
			}
		}
	})
}

func TestAClientCreatesABucketJustBeforeTheRestore(t *testing.T) {
	s := &restoreRun{to: kvtest.Start(t)}
	s.Timeout = time.Minute
	testkit.Must(t, s.to.CreateBucket(t.Context(), "sessions"))
	if _, err := s.bucket(t.Context(), &Bucket{Name: "sessions"}, false); !errors.Is(err, kv.ErrExists) {
		t.Errorf("without Existing: got %v, want %v", err, kv.ErrExists)
	}
	s.mayExist = true
	if to, err := s.bucket(t.Context(), &Bucket{Name: "sessions"}, false); err != nil || !to.existed {
		t.Errorf("with Existing: got %+v, %v; want the client's bucket", to, err)
	}
}
