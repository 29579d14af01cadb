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
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/kvtest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func must[T any](t *testing.T) func(v T, err error) T {
	return func(v T, err error) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
}

// fill writes pairs of all kinds into three buckets.
func fill(t *testing.T, c *client.Client) {
	ctx := t.Context()
	for name, o := range map[string]kv.BucketOptions{"files": {}, "tagged": {HashTags: true, Ordered: true}, "empty": {}} {
		if err := c.CreateBucketWith(ctx, name, o); err != nil {
			t.Fatal(err)
		}
	}
	files, tagged := must[*client.Bucket](t)(c.Bucket(ctx, "files")), must[*client.Bucket](t)(c.Bucket(ctx, "tagged"))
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
	for there := true; there; {
		there = must[bool](t)(files.Exists(ctx, "ended"))
	}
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
	must[string](t)(from.AddUser(ctx, client.NewUser{Name: "client", Grants: kv.Grants{{Role: kv.RoleAdmin, Bucket: "*"}}}))
	secret := must[string](t)(from.AddUser(ctx, client.NewUser{Name: "ann", Secret: true, Grants: kv.Grants{{Role: kv.RoleRead, Bucket: "files"}}}))
	if secret == "" {
		t.Fatal("no secret")
	}

	at := must[*backup.Place](t)(backup.OpenPlace(t.Context(), filepath.Join(t.TempDir(), "a.backup")))
	var phases []string
	cfg := backup.Config{Rate: 1 << 30, Watch: completes(t, &phases)}
	must[string](t)(at.Write(ctx, func(w io.Writer) error {
		m, err := cfg.Make(ctx, from, w)
		if err != nil {
			return err
		}
		if pairs, _ := m.Pairs(); pairs != 5005 {
			t.Errorf("got %d pairs, want 5005", pairs)
		}
		return nil
	}))
	r, _, done, err := at.Open(ctx)
	if err != nil {
		t.Fatal(err)
	}
	defer done()
	if err := cfg.Verify(ctx, r); err != nil {
		t.Fatal(err)
	}

	sum := must[*backup.Restored](t)(cfg.Restore(ctx, r, to, backup.RestoreOptions{}))
	if sum.Buckets != 3 || sum.Pairs != 5005 || sum.Users != 2 || sum.Expired != 0 {
		t.Errorf("got %+v", sum)
	}
	if len(phases) != 4 || !slices.Equal(phases[2:], []string{"restore: 3 of 3 buckets", "restore: 5005 of 5005 pairs"}) {
		t.Errorf("got the progress %q, want that of the backup, the verification, the buckets and the pairs", phases)
	}
	cfg.Watch = nil // some of the restores below must fail
	bucket := func(c *client.Client, name string) *client.Bucket {
		return must[*client.Bucket](t)(c.Bucket(ctx, name))
	}
	for _, name := range []string{"files", "tagged", "empty"} {
		same(t, bucket(to, name), bucket(from, name))
		if info := must[kv.BucketInfo](t)(to.BucketInfo(ctx, name)); info.Ordered != (name == "tagged") {
			t.Errorf("bucket %s is ordered: %t", name, info.Ordered)
		}
	}
	items := must[[]*kv.Item](t)(bucket(to, "files").Items(ctx, []string{"ends", "none"}))
	if ttl := items[0].TTL; ttl > time.Hour || ttl < 50*time.Minute || items[1].TTL != 0 {
		t.Errorf("got TTLs %v and %v, want what is left of an hour, and none", ttl, items[1].TTL)
	}
	if _, err := bucket(to, "tagged").Change(ctx, kv.Change{Key: "{u}:a", Do: kv.ChangeDelete}, kv.Change{Key: "{u}:b", Do: kv.ChangeDelete}); err != nil {
		t.Errorf("keys with a hash tag cannot be changed together any more: %v", err)
	}
	was, is := must[*client.Catalogue](t)(from.Catalogue(ctx)), must[*client.Catalogue](t)(to.Catalogue(ctx))
	if len(is.Users) != 2 || string(is.Users[0].Digest) != string(was.Users[0].Digest) || len(is.Users[0].Digest) != 32 {
		t.Errorf("got users %+v, want %+v", is.Users, was.Users)
	}

	for name, o := range map[string]backup.RestoreOptions{"everything again": {}, "a bucket that exists": {Bucket: "files"}, "another's name": {Bucket: "files", As: "empty"}} {
		if _, err := cfg.Restore(ctx, r, to, o); !errors.Is(err, backup.ErrBucketsExist) {
			t.Errorf("%s: got %v, want ErrBucketsExist", name, err)
		}
	}
	if _, err := cfg.Restore(ctx, r, to, backup.RestoreOptions{Bucket: "flies"}); err == nil || !strings.Contains(err.Error(), "it has empty, files, tagged") {
		t.Errorf("got %v, want the names that there are", err)
	}
	if sum := must[*backup.Restored](t)(cfg.Restore(ctx, r, to, backup.RestoreOptions{Bucket: "files", As: "yesterday"})); sum.Buckets != 1 || sum.Pairs != 5003 || sum.Users != 0 {
		t.Errorf("got %+v", sum)
	}
	same(t, bucket(to, "yesterday"), bucket(from, "files"))
	if sum := must[*backup.Restored](t)(cfg.Restore(ctx, r, to, backup.RestoreOptions{Existing: true})); sum.Users != 0 || !slices.Equal(sum.UsersKept, []string{"ann", "client"}) {
		t.Errorf("got %+v, want that both users are kept", sum)
	}
	if _, err := cfg.Restore(ctx, r, to, backup.RestoreOptions{Bucket: "files", As: "tagged", Existing: true}); !errors.Is(err, backup.ErrBucketsExist) || !strings.Contains(err.Error(), "hash tags") {
		t.Errorf("into a bucket with hash tags: got %v, want that nothing was restored", err)
	}
	same(t, bucket(to, "tagged"), bucket(from, "tagged"))
}

// TestWhatIsLeftOfADamagedBackup: a changed byte costs the pairs of its block, which are counted.
func TestWhatIsLeftOfADamagedBackup(t *testing.T) {
	ctx := t.Context()
	from, to := kvtest.Start(t), kvtest.Start(t)
	fill(t, from)
	name := filepath.Join(t.TempDir(), "a.backup")
	at := must[*backup.Place](t)(backup.OpenPlace(t.Context(), name))
	must[string](t)(at.Write(ctx, func(w io.Writer) error {
		_, err := backup.Config{}.Make(ctx, from, w)
		return err
	}))
	text := must[[]byte](t)(os.ReadFile(name))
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
	sum := must[*backup.Restored](t)(backup.Config{}.Restore(ctx, r, to, backup.RestoreOptions{Existing: true, SkipDamaged: true}))
	files := must[*client.Bucket](t)(to.Bucket(ctx, "files"))
	if n := must[int](t)(files.Count(ctx, "")); sum.Missing == 0 || sum.Pairs < 1000 || sum.Pairs+sum.Missing != 5005 || int64(n) < sum.Pairs-2 {
		t.Errorf("got %+v and %d pairs in files, want a part of 5005, and the rest counted", sum, n)
	}
}
