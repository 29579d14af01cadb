package backup_test

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/cmd/internal/backup"
	"github.com/manykv/manykv/cmd/internal/transfer"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/kvtest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func openBucket(t *testing.T, c *client.Client, name string) *client.Bucket {
	t.Helper()
	b, err := c.Bucket(t.Context(), name)
	testkit.Must(t, err)
	return b
}

// writeBackup writes a backup with write, and returns where it is.
func writeBackup(t *testing.T, file string, write func(io.Writer) error) *backup.Place {
	t.Helper()
	at, err := backup.OpenPlace(t.Context(), file)
	testkit.Must(t, err)
	_, err = at.Write(t.Context(), 0, write)
	testkit.Must(t, err)
	return at
}

// fill writes pairs of all kinds into three buckets.
func fill(t *testing.T, c *client.Client) {
	ctx := t.Context()
	for name, o := range map[string]kv.BucketOptions{"files": {}, "tagged": {HashTags: true, Ordered: true}, "empty": {}} {
		if err := c.CreateBucketWith(ctx, name, o); err != nil {
			t.Fatal(err)
		}
	}
	files, tagged := openBucket(t, c, "files"), openBucket(t, c, "tagged")
	pairs := []kv.Pair{{Key: "", Value: []byte("of the empty key")}, {Key: "large", Value: make([]byte, kv.MaxValueBytes)}, {Key: "none"}}
	for i := range 5000 {
		pairs = append(pairs, kv.Pair{Key: fmt.Sprintf("k%d", i), Value: []byte(strings.Repeat("v", i%700))})
	}
	for _, err := range []error{
		files.SetMany(ctx, pairs),
		files.Delete(ctx, "k7"),
		files.Expiring(time.Hour).Set(ctx, "ends", []byte("in an hour")),
		files.Expiring(50*time.Millisecond).Set(ctx, "ended", []byte("long ago")),
		tagged.SetMany(ctx, []kv.Pair{{Key: "{u}:a", Value: []byte("1")}, {Key: "{u}:b", Value: []byte("2")}}),
	} {
		if err != nil {
			t.Fatal(err)
		}
	}
	testkit.Await(t, "a key expires", func() bool {
		there, err := files.Exists(ctx, "ended")
		testkit.Must(t, err)
		return !there
	})
}

// same compares the pairs of two buckets.
func same(t *testing.T, got, want *client.Bucket) {
	t.Helper()
	n := 0
	for pair, err := range want.Pairs(t.Context(), "") {
		if err != nil {
			t.Fatal(err)
		}
		n++
		if value, found, err := got.Get(t.Context(), pair.Key); err != nil || !found || string(value) != string(pair.Value) {
			t.Fatalf("key %.20q: got %d bytes, %v, %v, want %d", pair.Key, len(value), found, err, len(pair.Value))
		}
	}
	if all, err := got.Count(t.Context(), ""); all != n || err != nil {
		t.Errorf("got %d pairs, %v, want %d", all, err, n)
	}
}

// completes returns a Config.Watch that checks that each phase runs from nothing to its total, and collects the last texts.
func completes(t *testing.T, texts *[]string) func(func() transfer.Progress) func() {
	return func(progress func() transfer.Progress) func() {
		first := progress()
		return func() {
			last := progress()
			if first.Done != 0 || last.Total == 0 || last.Done != last.Total {
				t.Errorf("got progress from %+v to %+v, want from 0 to the total", first, last)
			}
			*texts = append(*texts, last.Text)
		}
	}
}

func TestBackupAndRestore(t *testing.T) {
	ctx := t.Context()
	from, to := kvtest.Start(t), kvtest.Start(t)
	fill(t, from)
	_, err := from.AddUser(ctx, client.NewUser{Name: "client", Grants: kv.Grants{{Role: kv.RoleAdmin, Bucket: "*"}}})
	testkit.Must(t, err)
	secret, err := from.AddUser(ctx, client.NewUser{Name: "ann", Secret: true, Grants: kv.Grants{{Role: kv.RoleRead, Bucket: "files"}}})
	testkit.Must(t, err)
	if secret == "" {
		t.Fatal("no secret")
	}

	var phases []string
	cfg := backup.Config{Rate: 1 << 30, Watch: completes(t, &phases)}
	at := writeBackup(t, filepath.Join(t.TempDir(), "a.backup"), func(w io.Writer) error {
		m, err := cfg.Make(ctx, from, w)
		if err != nil {
			return err
		}
		if pairs, _ := m.Pairs(); pairs != 5005 {
			t.Errorf("got %d pairs, want 5005", pairs)
		}
		return nil
	})
	r, _, done, err := at.Open(ctx)
	if err != nil {
		t.Fatal(err)
	}
	defer done()
	if err := cfg.Verify(ctx, r); err != nil {
		t.Fatal(err)
	}

	sum, err := cfg.Restore(ctx, r, to, backup.RestoreOptions{})
	testkit.Must(t, err)
	if sum.Buckets != 3 || sum.Pairs != 5005 || sum.Users != 2 || sum.Expired != 0 {
		t.Errorf("got %+v", sum)
	}
	if len(phases) != 4 || !slices.Equal(phases[2:], []string{"restore: 3 of 3 buckets", "restore: 5005 of 5005 pairs"}) {
		t.Errorf("got the progress %q, want that of the backup, the verification, the buckets and the pairs", phases)
	}
	cfg.Watch = nil // some of the restores below must fail
	for _, name := range []string{"files", "tagged", "empty"} {
		same(t, openBucket(t, to, name), openBucket(t, from, name))
		info, err := to.BucketInfo(ctx, name)
		testkit.Must(t, err)
		if info.Ordered != (name == "tagged") {
			t.Errorf("bucket %s is ordered: %t", name, info.Ordered)
		}
	}
	items, err := openBucket(t, to, "files").Items(ctx, []string{"ends", "none"})
	testkit.Must(t, err)
	if ttl := items[0].TTL; ttl > time.Hour || ttl < 50*time.Minute || items[1].TTL != 0 {
		t.Errorf("got TTLs %v and %v, want what is left of an hour, and none", ttl, items[1].TTL)
	}
	if _, err := openBucket(t, to, "tagged").Change(ctx, kv.Change{Key: "{u}:a", Do: kv.ChangeDelete}, kv.Change{Key: "{u}:b", Do: kv.ChangeDelete}); err != nil {
		t.Errorf("keys with a hash tag cannot be changed together any more: %v", err)
	}
	was, err := from.Catalogue(ctx)
	testkit.Must(t, err)
	is, err := to.Catalogue(ctx)
	testkit.Must(t, err)
	if len(is.Users) != 2 || string(is.Users[0].Digest) != string(was.Users[0].Digest) || len(is.Users[0].Digest) != 32 {
		t.Errorf("got users %+v, want %+v", is.Users, was.Users)
	}
	restoreAgain(t, cfg, r, from, to)
}

// restoreAgain restores a backup of from into a cluster that already has all of it.
func restoreAgain(t *testing.T, cfg backup.Config, r *backup.Reader, from, to *client.Client) {
	ctx := t.Context()
	for name, o := range map[string]backup.RestoreOptions{"everything again": {}, "a bucket that exists": {Bucket: "files"}, "another's name": {Bucket: "files", As: "empty"}} {
		if _, err := cfg.Restore(ctx, r, to, o); !errors.Is(err, backup.ErrBucketsExist) {
			t.Errorf("%s: got %v, want ErrBucketsExist", name, err)
		}
	}
	if _, err := cfg.Restore(ctx, r, to, backup.RestoreOptions{Bucket: "flies"}); err == nil || !strings.Contains(err.Error(), "it has empty, files, tagged") {
		t.Errorf("got %v, want the names that there are", err)
	}
	sum, err := cfg.Restore(ctx, r, to, backup.RestoreOptions{Bucket: "files", As: "yesterday"})
	testkit.Must(t, err)
	if sum.Buckets != 1 || sum.Pairs != 5003 || sum.Users != 0 {
		t.Errorf("got %+v", sum)
	}
	same(t, openBucket(t, to, "yesterday"), openBucket(t, from, "files"))
	sum, err = cfg.Restore(ctx, r, to, backup.RestoreOptions{Existing: true})
	testkit.Must(t, err)
	if sum.Users != 0 || !slices.Equal(sum.UsersKept, []string{"ann", "client"}) {
		t.Errorf("got %+v, want that both users are kept", sum)
	}
	if _, err := cfg.Restore(ctx, r, to, backup.RestoreOptions{Bucket: "files", As: "tagged", Existing: true}); !errors.Is(err, backup.ErrBucketsExist) || !strings.Contains(err.Error(), "hash tags") {
		t.Errorf("into a bucket with hash tags: got %v, want that nothing was restored", err)
	}
	same(t, openBucket(t, to, "tagged"), openBucket(t, from, "tagged"))
}

// TestWhatIsLeftOfADamagedBackup: a changed byte costs the pairs of its block, which are counted.
func TestWhatIsLeftOfADamagedBackup(t *testing.T) {
	ctx := t.Context()
	from, to := kvtest.Start(t), kvtest.Start(t)
	fill(t, from)
	name := filepath.Join(t.TempDir(), "a.backup")
	at := writeBackup(t, name, func(w io.Writer) error {
		_, err := backup.Config{}.Make(ctx, from, w)
		return err
	})
	text, err := os.ReadFile(name)
	testkit.Must(t, err)
	text[116]++ // in the first block
	if err := os.WriteFile(name, text, 0o600); err != nil {
		t.Fatal(err)
	}
	r, _, done, err := at.Open(ctx)
	if err != nil {
		t.Fatal(err)
	}
	defer done()
	if _, err := (backup.Config{}).Restore(ctx, r, to, backup.RestoreOptions{}); !errors.Is(err, backup.ErrDamaged) || !errors.Is(err, backup.ErrHalfRestored) {
		t.Errorf("got %v, want that it is damaged", err)
	}
	sum, err := backup.Config{}.Restore(ctx, r, to, backup.RestoreOptions{Existing: true, SkipDamaged: true})
	testkit.Must(t, err)
	files := openBucket(t, to, "files")
	n, err := files.Count(ctx, "")
	testkit.Must(t, err)
	if sum.Missing == 0 || sum.Pairs < 1000 || sum.Pairs+sum.Missing != 5005 || int64(n) < sum.Pairs-2 {
		t.Errorf("got %+v and %d pairs in files, want a part of 5005, and the rest counted", sum, n)
	}
}
