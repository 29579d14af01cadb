package loads

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/coordinator/reload"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
)

func TestOnlyAnUndoShrinksABucket(t *testing.T) {
	testkit.Slow(t)
	virtual.Run(t, func(t *testing.T) {
		c, ctx := startCluster(t), t.Context()
		restored, imported := reload.MarkRestore(reload.NewName("prices", time.Now())), reload.NewName("prices", time.Now())
		for name, pairs := range map[string]int{"prices": 5, "large": 20, "other": 3, "other-next": 3, imported: 4, restored: 1} {
			b, err := c.EnsureBucket(ctx, name, kv.BucketOptions{})
			testkit.Must(t, err)
			for i := range pairs {
				testkit.Must(t, b.Set(ctx, fmt.Sprint(i), nil))
			}
		}
		testkit.Must(t, c.ReplaceBucket(ctx, "other", "other-next", kv.ReplaceOptions{KeepAs: "other-old"}))
		for _, step := range []struct {
			with, keepAs, minimum string
			want                  error
			pairs                 int
		}{
			{"large", "old", "", nil, 20},
			{"other", "old", "", reload.ErrTooFew, 20},
			{"other-old", "", "", reload.ErrTooFew, 20},
			{imported, "", "", reload.ErrTooFew, 20},
			{"old", "", "90%", reload.ErrTooFew, 20},
			{"old", "", "", nil, 5},
			{restored, "", "", reload.ErrTooFew, 5}, // the restore may not have finished
			{restored, "", "0", nil, 1},
		} {
			_, err := Replace(ctx, c, "prices", step.with, Options{KeepAs: step.keepAs, MinPairs: step.minimum})
			if !errors.Is(err, step.want) {
				t.Errorf("%+v: got %v", step, err)
			}
			wantPairs(t, c, "prices", step.pairs)
		}
	})
}

func TestAKeptBucketThatHasShrunkIsNoUndo(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c, ctx := startCluster(t), t.Context()
		for name, replace := range map[string]func(name, with string, o kv.ReplaceOptions) error{
			"go": func(name, with string, o kv.ReplaceOptions) error { return c.ReplaceBucket(ctx, name, with, o) },
			"command": func(name, with string, o kv.ReplaceOptions) error {
				_, err := Replace(ctx, c, name, with, Options{ReplaceOptions: o})
				return err
			},
		} {
			for _, minimum := range []string{"", "0"} {
				name := name + minimum
				createWith(t, c, name, 10)
				createWith(t, c, "next", 8)
				if err := replace(name, "next", kv.ReplaceOptions{}); !errors.Is(err, client.ErrTooFewPairs) || !errors.Is(err, kv.ErrInvalid) {
					t.Errorf("%s: 8 pairs instead of 10: got %v, want %v", name, err, client.ErrTooFewPairs)
				}
				createWith(t, c, "next", 100)
				testkit.Must(t, replace(name, "next", kv.ReplaceOptions{KeepAs: "kept", MinPairs: minimum}))

				kept, err := c.Bucket(ctx, "kept")
				testkit.Must(t, err)
				testkit.Must(t, kept.DeleteMany(ctx, []string{"8", "9"}))
				if err := replace(name, "kept", kv.ReplaceOptions{}); !errors.Is(err, client.ErrTooFewPairs) {
					t.Errorf("%s: 8 of 10 kept pairs: got %v, want %v", name, err, client.ErrTooFewPairs)
				}
				wantPairs(t, c, name, 100)

				testkit.Must(t, kept.Set(ctx, "8", nil))
				testkit.Must(t, replace(name, "kept", kv.ReplaceOptions{}))
				wantPairs(t, c, name, 9)
			}
		}
	})
}

func TestEmptyContentsHideNoOtherRefusal(t *testing.T) {
	testkit.Slow(t)
	virtual.Run(t, func(t *testing.T) {
		c, ctx := startCluster(t), t.Context()
		for name, o := range map[string]kv.BucketOptions{"empty": {}, "plain": {}, "ordered": {Ordered: true}, "tagged": {HashTags: true}} {
			_, err := c.EnsureBucket(ctx, name, o)
			testkit.Must(t, err)
		}
		for _, test := range []struct {
			name, keepAs string
			want         error
		}{
			{"plain", "", reload.ErrEmpty},
			{"plain", "old", reload.ErrEmpty},
			{"plain", "empty", kv.ErrExists},
			{"plain", "plain", kv.ErrInvalid},
			{"plain", "x:y", kv.ErrInvalid},
			{"empty", "", kv.ErrInvalid},
			{"ordered", "", kv.ErrInvalid},
			{"tagged", "", kv.ErrInvalid},
		} {
			_, err := Replace(ctx, c, test.name, "empty", Options{KeepAs: test.keepAs})
			if !errors.Is(err, test.want) {
				t.Errorf("replacing %q, kept as %q: got %v, want %v", test.name, test.keepAs, err, test.want)
			}
		}
	})
}
