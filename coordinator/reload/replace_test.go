package reload

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/manykv/manykv/coordinator/admin"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/kv"
)

// fakeCluster returns a cluster whose meta group is a function.
func fakeCluster(serve func(wire.BucketRequest) (id uint64, err error)) Cluster {
	call := func(_ context.Context, _ byte, request []byte) ([]byte, error) {
		r, err := wire.DecodeBucketRequest(request)
		if err != nil {
			return nil, err
		}
		id, err := serve(r)
		if err != nil {
			return wire.BucketAnswer{Verdict: wire.Refusal(kv.CodeOf(err), err)}.Append(nil), nil
		}
		return wire.BucketAnswer{ID: id}.Append(nil), nil
	}
	return Cluster{Buckets: admin.Through(call), Limit: context.WithCancel}
}

func TestAReplacementWaitsForTheCaches(t *testing.T) {
	for needed, want := range map[time.Duration]time.Duration{0: 0, 17 * time.Second: 17 * time.Second, time.Hour: maxWarming} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			warming := fakeCluster(func(wire.BucketRequest) (uint64, error) { // it answers after at most 5 s
				time.Sleep(min(time.Until(began.Add(needed)), 5*time.Second))
				return 0, nil
			})
			r := &replacement{Patient: true, cluster: warming, name: "target", with: "source", target: 1}
			r.warm(t.Context())
			if got := time.Since(began); got != want {
				t.Errorf("the caches need %v: it has waited for %v, want %v", needed, got, want)
			}
		})
	}
}

func TestEmptyContentsHideNoMissingOption(t *testing.T) {
	tagged, ordered := kv.BucketOptions{HashTags: true}, kv.BucketOptions{Ordered: true}
	oneSlot, spread := kv.BucketOptions{HashTags: true, OneSlot: true}, kv.BucketOptions{HashTags: true, Spread: true}
	for _, test := range []struct {
		target, source kv.BucketOptions
		undo, want     bool
	}{
		{target: oneSlot, source: tagged},
		{target: ordered, source: tagged},
		{target: tagged, source: ordered},
		{target: oneSlot, source: oneSlot, want: true},
		{target: oneSlot, source: spread, want: true},
		{target: spread, source: tagged, want: true},
		{target: oneSlot, source: tagged, undo: true, want: true},
		{target: ordered, source: tagged, undo: true, want: true},
	} {
		options := map[string]kv.BucketOptions{"target": test.target, "source": test.source}
		c := fakeCluster(func(q wire.BucketRequest) (uint64, error) {
			if q.Op == wire.BucketCheckReplace && q.KeepAs == q.Source && !test.undo {
				return 0, kv.ErrExists
			}
			return wire.InfoID(kv.BucketInfo{BucketOptions: options[q.Name]}), nil
		})
		r := &replacement{cluster: c, name: "target", with: "source", target: 1}
		r.Estimate = func(context.Context, string) (*Count, error) { return &Count{}, nil }

		if got := r.refusedAsEmpty(t.Context()); got != test.want {
			t.Errorf("%+v: refused as empty: %t", test, got)
		}
	}
}
