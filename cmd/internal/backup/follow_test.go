package backup

import (
	"bytes"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"filippo.io/age"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
)

func TestAMistakeIsUndone(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s, ctx := newSite(t), t.Context()
		s.set("kept", "from the base", "changed", "old", "deleted", "old", "expired", "old")
		stop := s.follow()
		large := strings.Repeat("large ", 1<<18) // more than the events hold
		s.set("changed", "new", "added", "", "large", large)
		testkit.Must(t, s.bucket.Delete(ctx, "deleted"))
		testkit.Must(t, s.bucket.Expiring(2500*time.Millisecond).Set(ctx, "expired", []byte("until the restore")))
		expired := time.Now().Add(2600 * time.Millisecond)
		testkit.Must(t, s.bucket.ChangeMany(ctx, []kv.Change{{Key: "kept", Do: kv.ChangeTTL, TTL: time.Hour}}))
		hash := kv.Change{Key: "h", Do: kv.ChangeSet, Type: kv.TypeHash, Value: sampleHash()}
		testkit.Must(t, s.create("later").ChangeMany(ctx, []kv.Change{hash}))
		_, err := s.client.AddUser(ctx, client.NewUser{Name: "client", Grants: kv.Grants{{Role: kv.RoleAdmin, Bucket: "*"}}})
		testkit.Must(t, err)
		good := s.moment()

		s.set("changed", "wrong", "deleted", "wrong")
		_, err = s.client.AddUser(ctx, client.NewUser{Name: "wrong", Grants: kv.Grants{{Role: kv.RoleRead, Bucket: "b"}}})
		testkit.Must(t, err)
		testkit.Must(t, s.client.DeleteBucket(ctx, "b"))
		periods := s.await(time.Now().Add(time.Second))
		stop()
		if len(periods) != 1 {
			t.Errorf("got the periods %v, want one", periods)
		}
		time.Sleep(time.Until(expired))

		want := map[string]string{"kept": "from the base", "changed": "new", "added": "", "large": large}
		s.expect(good, want)
		_, err = s.restore(place(t, s.dir), time.Time{})
		wantError(t, err, ErrNoBucket, "it has later")
		_, err = s.restore(place(t, s.dir), periods[0].From.Add(-time.Millisecond))
		wantError(t, err, ErrNoMoment, "before the earliest moment of the archive, "+MomentOf(periods[0].From).String())
		_, err = s.restore(place(t, s.dir), time.Now().Add(time.Hour))
		wantError(t, err, ErrNoMoment, "after the latest moment")

		a, err := place(t, s.dir).Archive(ctx)
		testkit.Must(t, err)
		fresh := startCluster(t)
		done, err := Config{}.RestoreAt(ctx, a, good, fresh, RestoreOptions{})
		if err != nil || done.Buckets != 2 || done.Users != 1 || !maps.Equal(contentOf(t, fresh, "b"), want) {
			t.Fatalf("got %+v, %v, want 2 buckets and 1 user, as before the mistake", done, err)
		}
		if kept := itemOf(t, fresh, "b", "kept"); kept.TTL < 59*time.Minute || kept.TTL > time.Hour-2*time.Second {
			t.Errorf("got the TTL %v, want what is left of an hour", kept.TTL)
		}
		if got := itemOf(t, fresh, "later", "h"); got.Type != kv.TypeHash || !bytes.Equal(got.Value, hash.Value) {
			t.Errorf("got %+v, want the hash", got)
		}

		var lines []string
		testkit.Must(t, a.History(ctx, "b", new("changed"), time.Time{}, func(e Event) error {
			lines = append(lines, fmt.Sprintf("%s %s, after good: %t", e.Kind, e.Value, e.At.After(good)))
			return nil
		}))
		if want := []string{"set new, after good: false", "set wrong, after good: true", "bucket-deleted , after good: true"}; !sameElements(lines, want) {
			t.Errorf("got the history %q, want %q", lines, want)
		}
		sets := 0
		testkit.Must(t, a.History(ctx, "b", nil, good, func(e Event) error {
			sets += e.Sets
			return nil
		}))
		if sets != 2 {
			t.Errorf("got %d sets after the good moment, want 2", sets)
		}
	})
}

// sameElements ignores the order, because changes within a second of each other may have any.
func sameElements(a, b []string) bool {
	return slices.Equal(slices.Sorted(slices.Values(a)), slices.Sorted(slices.Values(b)))
}

func itemOf(t *testing.T, c *client.Client, bucket, key string) *kv.Item {
	t.Helper()
	b, err := c.Bucket(t.Context(), bucket)
	testkit.Must(t, err)
	items, err := b.Items(t.Context(), []string{key})
	if err != nil || items[0] == nil {
		t.Fatalf("key %q: got %v, %v", key, items, err)
	}
	return items[0]
}

func TestMissedChangesBecomeAGap(t *testing.T) {
	testkit.Slow(t)
	virtual.Run(t, func(t *testing.T) {
		s := newSite(t)
		want := map[string]string{"{hot}deleted": "in the base", "{hot}replayed": "before the gap"}
		for i := range 20 {
			want[fmt.Sprint("cold", i)] = "in the base"
		}
		for key := range want {
			s.set(key, "in the base")
		}
		stop := s.follow()
		s.set("{hot}replayed", "before the gap")
		before := s.moment()
		s.await(time.Now())
		stop()

		testkit.Must(t, s.bucket.DeleteMany(t.Context(), []string{"{hot}deleted", "{hot}replayed"}))
		s.set("cold0", "while the follower was away")
		inside := s.moment()
		value := strings.Repeat("x", 100<<10)
		for range 60 { // more than a shard keeps
			s.set("{hot}flood", value)
		}
		s.follow()
		s.set("{hot}after", "the gap")
		periods := s.await(time.Now().Add(time.Second))

		if len(periods) != 2 || !strings.Contains(s.said(), "writing the shards whose changes were missed") {
			t.Fatalf("got the periods %v, want two, and a partial base", periods)
		}
		_, err := s.restore(place(t, s.dir), inside)
		wantError(t, err, ErrNoMoment, fmt.Sprintf("the nearest moments are %s and %s", MomentOf(periods[0].To), MomentOf(periods[1].From)))
		s.expect(before, want)
		s.expect(periods[0].To, want)
		s.expect(time.Time{}, contentOf(t, s.client, "b"))
		testkit.Must(t, verifyArchive(t, place(t, s.dir)))

		part, _, done, err := place(t, files(t, s.dir, ".base")[1]).Open(t.Context())
		testkit.Must(t, err)
		defer done()
		if _, err := (Config{}).Restore(t.Context(), part, s.client, RestoreOptions{Bucket: "b", As: "part"}); err == nil {
			t.Error("a partial base was restored as if it were a whole backup")
		}
	})
}

func TestChangesKeepTheirTimesWhileTheFollowerOrItsTargetIsAway(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s := newSite(t)
		s.follow()()
		s.set("k", "first")
		first := s.moment()
		s.set("k", "second")
		s.follow()
		dir := filepath.Clean(s.dir)
		testkit.Must(t, os.Rename(dir, dir+".away"))
		second := s.moment()
		s.set("k", "third")
		testkit.Must(t, os.Rename(dir+".away", dir))
		if periods := s.await(time.Now().Add(time.Second)); len(periods) != 1 || !strings.Contains(s.said(), "will keep trying") {
			t.Errorf("got the periods %v, want one, and a note about the target", periods)
		}
		s.expect(first, map[string]string{"k": "first"})
		s.expect(second, map[string]string{"k": "second"})
		s.expect(time.Time{}, map[string]string{"k": "third"})
	})
}

func TestADirectoryHasOneFollowerAndOneCluster(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s := newSite(t)
		stop := s.follow() // it fails the test if it is the one that exits
		wantError(t, s.run(t.Context()), ErrTwoFollowers, "it has written")
		s.set("k", "v")
		s.await(time.Now().Add(time.Second))
		stop()
		s.expect(time.Time{}, map[string]string{"k": "v"})

		s.client = startCluster(t)
		wantError(t, s.run(t.Context()), ErrOtherCluster, s.dir)
	})
}

func TestDamageInAnArchiveIsDetected(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s := newSite(t)
		s.set("k", "old")
		stop := s.follow()
		early := s.moment()
		s.await(time.Now())
		first := len(files(t, s.dir, ".changes"))
		s.set("k", "new")
		s.await(time.Now().Add(time.Second))
		stop()
		flip := func(path string) error {
			content, err := os.ReadFile(path)
			testkit.Must(t, err)
			content[len(magic)+10] ^= 1
			return os.WriteFile(path, content, 0o600)
		}
		for name, damage := range map[string]func(segments []string) error{
			"missing":   func(segments []string) error { return os.Remove(segments[first]) },
			"modified":  func(segments []string) error { return flip(segments[first]) },
			"empty":     func(segments []string) error { return os.Truncate(segments[first], 0) },
			"cut off":   func(segments []string) error { return os.Truncate(segments[len(segments)-1], 100) },
			"exchanged": func(segments []string) error { return os.Rename(segments[first+1], segments[first]) },
			"forked": func(segments []string) error {
				p := place(t, filepath.Dir(segments[first]))
				m, err := p.peek(t.Context(), filepath.Base(segments[first]))
				testkit.Must(t, err)
				testkit.Must(t, os.Remove(segments[first]))
				m.Chain.ID = "another"
				return p.write(t.Context(), filepath.Base(segments[first]), m, (&segment{manifest: *m}).writeTo)
			},
		} {
			t.Log(name)
			dir := copyOf(t, s.dir)
			testkit.Must(t, damage(files(t, dir, ".changes")))
			wantError(t, verifyArchive(t, place(t, dir)), ErrDamaged, dir)
			_, err := s.restore(place(t, dir), time.Time{})
			wantError(t, err, ErrDamaged, dir)
			if got, err := s.restore(place(t, dir), early); err != nil || got["k"] != "old" {
				t.Errorf("got %q, %v for a moment before the damage, want the old value", got, err)
			}
		}
		for _, damage := range []func(string) error{flip, os.Remove} {
			dir := copyOf(t, s.dir)
			testkit.Must(t, damage(files(t, dir, ".base")[0]))
			wantError(t, verifyArchive(t, place(t, dir)), ErrDamaged, ".base")
			_, err := s.restore(place(t, dir), early)
			wantError(t, err, ErrDamaged, ".base")
		}
	})
}

func TestAnEncryptedArchiveIsKeptWithoutItsPrivateKey(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s := newSite(t)
		key, err := age.GenerateX25519Identity()
		testkit.Must(t, err)
		s.keys = []string{key.Recipient().String()}
		s.options.KeepFor = 2 * time.Second
		s.options.minReplayBytes = 5 * segmentCost
		s.create("confidential")
		s.set("confidential", "confidential", "k", "0")
		s.follow()()
		firstBase := files(t, s.dir, ".base")[0]
		stop := s.follow()
		testkit.Await(t, "the first base is deleted", func() bool {
			s.set("confidential", "confidential")
			return !slices.Contains(files(t, s.dir, ".base"), firstBase)
		})
		stop()
		periods := s.await(time.Time{})
		if kept := periods[len(periods)-1].To.Sub(periods[0].From); len(periods) != 1 || kept > s.options.KeepFor {
			t.Errorf("got the periods %v, want one of at most %v", periods, s.options.KeepFor)
		}
		for _, path := range files(t, s.dir, "") {
			if content, err := os.ReadFile(path); err != nil || bytes.Contains(content, []byte("confidential")) || bytes.Contains(content, []byte(magic)) {
				t.Errorf("%s is not encrypted, or: %v", path, err)
			}
		}

		_, err = s.restore(place(t, s.dir), time.Time{})
		wantError(t, err, ErrEncrypted, s.dir)
		opened := place(t, s.dir)
		opened.identities = []age.Identity{key}
		testkit.Must(t, verifyArchive(t, opened))
		for _, at := range []time.Time{periods[0].From, periods[0].To} {
			if got, err := s.restore(opened, at); err != nil || !maps.Equal(got, contentOf(t, s.client, "b")) {
				t.Errorf("at %v: got %q, %v", at, got, err)
			}
		}
	})
}

func TestEncryptedBackups(t *testing.T) {
	t.Parallel()
	key, err := age.GenerateHybridIdentity()
	testkit.Must(t, err)
	dir, keyFile := t.TempDir(), filepath.Join(t.TempDir(), "key.txt")
	testkit.Must(t, os.WriteFile(keyFile, []byte("\ufeff# from Notepad\r\n"+key.String()+"\r\n"), 0o600))
	writing := place(t, dir)
	if err := writing.EncryptTo([]string{key.String()}); err == nil || strings.Contains(err.Error(), key.String()) {
		t.Errorf("got %v for a private key, want an error that does not show it", err)
	}
	testkit.Must(t, writing.EncryptTo([]string{key.Recipient().String()}))
	for _, name := range []string{day(1), day(2)} {
		_, err := writing.File(name).Write(t.Context(), 7, func(w io.Writer) error { return incompressible(w, 3) })
		testkit.Must(t, err)
	}
	removed, err := Config{}.Prune(t.Context(), writing, "7", 1, "")
	if err != nil || len(removed) != 1 {
		t.Errorf("without the private key, Prune has removed %q, %v, want one backup", removed, err)
	}

	reading := place(t, dir)
	testkit.Must(t, reading.DecryptWith([]string{keyFile}))
	verify := func() error {
		r, _, done, err := reading.Open(t.Context())
		if err != nil {
			return err
		}
		defer done()
		return Config{}.Verify(t.Context(), r)
	}
	testkit.Must(t, verify())
	path := filepath.Join(dir, day(2))
	content, err := os.ReadFile(path)
	testkit.Must(t, err)
	plain, err := age.Decrypt(bytes.NewReader(content), key)
	testkit.Must(t, err)
	if head, _ := io.ReadAll(plain); !bytes.HasPrefix(head, []byte(magic)) {
		t.Errorf("age decrypts it to %.20q, want a backup", head)
	}
	for _, at := range []int{len(ageMagic) + 2, len(content) / 2, len(content) - 1} {
		modified := bytes.Clone(content)
		modified[at] = ' '
		testkit.Must(t, os.WriteFile(path, modified, 0o600))
		if !bytes.Equal(modified, content) {
			wantError(t, verify(), ErrDamaged, "")
		}
	}
	testkit.Must(t, os.WriteFile(path, content[:len(content)-100], 0o600))
	wantError(t, verify(), ErrDamaged, "")
}

func TestChangesKeepTheirTimesAcrossASplit(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s := newSite(t)
		setAll := func(value string) map[string]string {
			for i := range 100 {
				s.set(fmt.Sprint(i), value)
			}
			return contentOf(t, s.client, "b")
		}
		s.follow()()
		setAll("before the split")
		splitShard(t, s.client, 1)
		want := setAll("after the split")
		between := s.moment()
		last := setAll("later")
		s.follow()
		s.expect(between, want)
		s.await(time.Now().Add(time.Second))
		s.expect(time.Time{}, last)
	})
}

func TestANewClustersArchiveDoesNotHideTheLostClustersBackup(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s := newSite(t)
		s.follow()()
		dir := place(t, s.dir)
		_, err := dir.File(day(1)).Write(t.Context(), anyCluster, func(w io.Writer) error { return incompressible(w, 1) })
		testkit.Must(t, err)
		nodes, err := s.client.Nodes(t.Context())
		testkit.Must(t, err)
		_, _, err = Config{}.SelectLatest(t.Context(), dir, nodes.Cluster, RestoreOptions{})
		wantError(t, err, ErrAmbiguous, day(1))
	})
}
