package loads

import (
	"errors"
	"testing"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
)

func TestEmptyContentsHideNoOtherRefusal(t *testing.T) {
	testkit.Slow(t)
	c, ctx := startCluster(t), t.Context()
	for name, o := range map[string]kv.BucketOptions{"empty": {}, "plain": {}, "ordered": {Ordered: true}, "tagged": {HashTags: true}} {
		_, err := c.EnsureBucket(ctx, name, o)
		testkit.Must(t, err)
	}
	for _, test := range []struct {
		name, keepAs string
		want         error
	}{
		{"plain", "", ErrEmpty},
		{"plain", "old", ErrEmpty},
		{"plain", "empty", kv.ErrExists},
		{"plain", "plain", kv.ErrInvalid},
		{"plain", "x:y", kv.ErrInvalid},
		{"empty", "", kv.ErrInvalid},
		{"ordered", "", kv.ErrInvalid},
		{"tagged", "", kv.ErrInvalid},
	} {
		_, err := Replace(ctx, c, test.name, "empty", Options{ReplaceOptions: kv.ReplaceOptions{KeepAs: test.keepAs}})
		if !errors.Is(err, test.want) {
			t.Errorf("replacing %q, kept as %q: got %v, want %v", test.name, test.keepAs, err, test.want)
		}
	}
}
