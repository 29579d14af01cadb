package loads

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/manykv/manykv/coordinator/reload"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
)

func TestOnlyAnUndoOrARestoreShrinksABucket(t *testing.T) {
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
			{restored, "", "", nil, 1},
		} {
			minimum, _ := reload.ParseMinPairs(step.minimum) // "" gives the default
			_, err := Replace(ctx, c, "prices", step.with, Options{KeepAs: step.keepAs, MinPairs: minimum})
			if !errors.Is(err, step.want) {
				t.Errorf("%+v: got %v", step, err)
			}
			wantPairs(t, c, "prices", step.pairs)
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
