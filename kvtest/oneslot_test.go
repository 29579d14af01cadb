package kvtest_test

import (
	"fmt"
	"testing"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/kvtest"
)

var (
	tagged  = kv.BucketOptions{HashTags: true}
	oneSlot = kv.BucketOptions{HashTags: true, OneSlot: true}
	spread  = kv.BucketOptions{HashTags: true, Spread: true}
)

func wantOptions(t *testing.T, cl *client.Client, name string, want kv.BucketOptions) {
	t.Helper()
	if info, err := cl.BucketInfo(t.Context(), name); err != nil || info.BucketOptions != want {
		t.Fatalf("bucket %q has %+v, %v, want %+v", name, info.BucketOptions, err, want)
	}
}

// changeAcrossTags writes keys that would be in different slots of a spread bucket, in one atomic change.
func changeAcrossTags(t *testing.T, b *client.Bucket) error {
	var changes []kv.Change
	for i := range 20 {
		changes = append(changes, kv.Change{Key: fmt.Sprintf("{%d}", i), Do: kv.ChangeSet, Value: []byte(b.Name())})
	}
	_, err := b.Change(t.Context(), changes...)
	return err
}

func TestRedisDatabasesGetOneSlotUnlessTheyAreSpread(t *testing.T) {
	t.Parallel()
	c := kvtest.StartCluster(t, kvtest.Config{})
	cl := c.Client()
	for _, b := range []struct {
		name        string
		asked, want kv.BucketOptions
	}{
		{"plain", kv.BucketOptions{}, kv.BucketOptions{}},
		{"redis-16", tagged, tagged},
		{"one", kv.BucketOptions{OneSlot: true}, oneSlot},
		{"redis", kv.BucketOptions{}, oneSlot},
		{"redis-1", tagged, oneSlot},
		{"redis-2", kv.BucketOptions{Spread: true}, spread},
		{"redis-15", kv.BucketOptions{Ordered: true}, kv.BucketOptions{HashTags: true, OneSlot: true, Ordered: true}},
		{"sorted", kv.BucketOptions{Spread: true, Ordered: true}, kv.BucketOptions{HashTags: true, Spread: true, Ordered: true}},
	} {
		testkit.Must(t, cl.CreateBucketWith(t.Context(), b.name, b.asked))
		wantOptions(t, cl, b.name, b.want)
		if err := changeAcrossTags(t, c.Bucket(b.name)); (err == nil) != b.want.OneSlot {
			t.Errorf("a change of any keys in bucket %q: %v", b.name, err)
		}
	}
	wantOptions(t, cl, c.RedisBucket(3).Name(), oneSlot)
	wantError(t, cl.CreateBucketWith(t.Context(), "both", kv.BucketOptions{OneSlot: true, Spread: true}), kv.ErrInvalid)
	for name, want := range map[string]bool{"redis": true, "redis-2": true, "redis-9": true, "one": false, "missing": false} {
		if got, err := cl.OneSlotByDefault(t.Context(), name); got != want || err != nil {
			t.Errorf("one slot by default for %q: %v, %v, want %v", name, got, err, want)
		}
	}
}

func TestOneSlotIsLostOnlyByChoice(t *testing.T) {
	t.Parallel()
	c, ctx := kvtest.StartCluster(t, kvtest.Config{}), t.Context()
	cl := c.Client()
	for name, o := range map[string]kv.BucketOptions{"db": tagged, "one": oneSlot, "tagged": tagged, "spread": spread} {
		testkit.Must(t, cl.CreateBucketWith(ctx, name, o))
		testkit.Must(t, c.Bucket(name).Set(ctx, "from", []byte(name)))
	}
	db := c.Bucket("db")
	replace := func(with, wantFrom string, want kv.BucketOptions) {
		t.Helper()
		testkit.Must(t, cl.ReplaceBucket(ctx, "db", with, kv.ReplaceOptions{KeepAs: "old", MinPairs: "1"}))
		wantOptions(t, cl, "db", want)
		if from, _, err := db.Get(ctx, "from"); err != nil || string(from) != wantFrom {
			t.Fatalf("the open bucket has the contents of %q, %v, want those of %q", from, err, wantFrom)
		}
	}
	replace("one", "one", oneSlot)
	testkit.Must(t, changeAcrossTags(t, db))
	wantError(t, cl.ReplaceBucket(ctx, "db", "tagged", kv.ReplaceOptions{MinPairs: "1"}), kv.ErrInvalid)
	replace("old", "db", tagged)
	replace("old", "one", oneSlot)
	replace("spread", "spread", spread)
}
