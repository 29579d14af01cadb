package kvtest_test

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/kvtest"
)

// These errors of the client need exact faults, or a cluster with a bucket of their own.
func TestErrorsLeadToTheCure(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	c := kvtest.StartCluster(t, kvtest.Config{Nodes: 1})
	check := func(err, class error, want, unwanted string) {
		t.Helper()
		wantError(t, err, class)
		if text := err.Error(); !strings.Contains(text, want) || strings.Contains(text, unwanted) {
			t.Errorf("got %q, want %q and not %q", text, want, unwanted)
		}
	}
	for _, through := range []bool{false, true} {
		var log bytes.Buffer
		cfg := c.ClientConfig()
		cfg.Through, cfg.Logger = through, slog.New(slog.NewTextHandler(&log, nil))
		cfg.Limits = kv.Limits{BatchKeys: 20, ValueBytes: 10}
		cl, err := client.Open(ctx, cfg)
		testkit.Must(t, err)
		b, err := cl.EnsureBucket(ctx, c.Bucket("plain").Name(), kv.BucketOptions{HashTags: true})
		testkit.Must(t, err)
		tagged, err := cl.EnsureBucket(ctx, "tagged", kv.BucketOptions{HashTags: true})
		testkit.Must(t, err)
		_, err = b.Change(ctx, kv.Change{Key: "{a}1", Do: kv.ChangeSet}, kv.Change{Key: "{a}2", Do: kv.ChangeSet})
		check(err, kv.ErrInvalid, "option HashTags", "Bulk")
		_, err = tagged.Change(ctx, kv.Change{Key: "{a}1", Do: kv.ChangeSet}, kv.Change{Key: "{b}2", Do: kv.ChangeSet})
		check(err, kv.ErrInvalid, "a common hash tag", "HashTags")

		pairs, keys := batch("v"), make([]string, 30)
		check(b.SetMany(ctx, pairs), kv.ErrTooLarge, "SetBulk", "GetBulk")
		check(b.DeleteMany(ctx, keys), kv.ErrTooLarge, "DeleteBulk", "SetBulk")
		_, err = b.GetMany(ctx, keys)
		check(err, kv.ErrTooLarge, "GetBulk", "SetBulk")
		check(b.SetMany(ctx, batch("a value that is too large")[:2]), kv.ErrTooLarge, "the value of", "Bulk")

		c.LoseNextAnswer()
		_, err = cl.Retry(ctx, b.SetBulk(ctx, pairs))
		check(err, kv.ErrUnavailable, "20 applied, 10 not applied, 0 unknown: a retry only settles", "unavailable")

		c.LoseNextAnswers(2)
		err = b.Update(ctx, "k", func([]byte, bool) ([]byte, error) { return nil, nil })
		check(err, kv.ErrUnknown, `update "k"`, "change")
		_, err = cl.Retry(ctx, err)
		check(err, kv.ErrUnknown, `update "k"`, "change")

		c.FailShard(b, "")
		_, err = b.GetBulk(ctx, keys)
		check(err, kv.ErrUnavailable, "get-bulk of 30 keys stopped after 0", "Bulk")
		c.Heal()
		testkit.Must(t, cl.Close())
		if got := log.String(); strings.Count(got, "without the option HashTags") != 1 || !strings.Contains(got, "bucket=plain") {
			t.Errorf("got the log %q, want one warning about the bucket without HashTags", got)
		}
	}
}
