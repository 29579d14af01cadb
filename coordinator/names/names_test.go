package names

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/bucketid"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

var (
	oldHandle = bucketid.Handle(7, 1)
	newHandle = bucketid.Handle(8, 2)
)

func resolvesTo(handle, origin uint64, err error) LookUp {
	return func(context.Context, wire.BucketOp) (uint64, uint64, error) { return handle, origin, err }
}

// newRef returns a Ref with a confirmed handle of the origin 7.
func newRef(handle uint64, lookUp LookUp) *Ref {
	r, _ := Open(context.Background(), kv.Linearizable, resolvesTo(handle, 7, nil))
	r.lookUp = lookUp
	return r
}

func TestDoRepeatsOnlyRefusedCallsWithoutEffect(t *testing.T) {
	refused := func(outcomes ...kv.Outcome) error { return &kv.BatchError{Outcomes: outcomes, Err: kv.ErrNoSuchStore} }
	replaced, returned := resolvesTo(newHandle, 7, nil), resolvesTo(bucketid.Handle(7, 3), bucketid.Handle(7, 3), nil)
	converted := resolvesTo(newHandle|sharding.HashTags|sharding.OneSlot, 7, nil)
	for name, c := range map[string]struct {
		resolve     LookUp
		first, want error // the call is repeated if want is nil
	}{
		"a read":             {replaced, kv.ErrNoSuchStore, nil},
		"a refused write":    {replaced, refused(kv.OutcomeNotApplied), nil},
		"a partial write":    {replaced, refused(kv.OutcomeNotApplied, kv.OutcomeApplied), ErrInterrupted},
		"an unknown outcome": {replaced, errors.Join(kv.ErrUnknown, kv.ErrNoSuchStore), kv.ErrUnknown},
		"another error":      {replaced, kv.ErrBusy, kv.ErrBusy},
		"an old cursor":      {replaced, ErrReplaced, ErrReplaced},
		"a deleted bucket":   {resolvesTo(0, 0, kv.ErrNoSuchStore), refused(kv.OutcomeNotApplied, kv.OutcomeApplied), kv.ErrNoSuchStore},
		"a recreated bucket": {resolvesTo(newHandle, newHandle, nil), kv.ErrNoSuchStore, kv.ErrNoSuchStore},
		"the same handle":    {resolvesTo(oldHandle, 7, nil), kv.ErrNoSuchStore, kv.ErrNoSuchStore},
		"the same contents":  {returned, refused(kv.OutcomeNotApplied, kv.OutcomeApplied), ErrPaused},
		"a conversion":       {converted, refused(kv.OutcomeNotApplied, kv.OutcomeApplied), ErrPaused},
		"a failed lookup":    {resolvesTo(0, 0, kv.ErrUnavailable), refused(kv.OutcomeNotApplied, kv.OutcomeApplied), kv.ErrUnavailable},
	} {
		var used []uint64
		err := newRef(oldHandle, c.resolve).Do(t.Context(), kv.Linearizable, func(handle uint64) error {
			used = append(used, handle)
			if len(used) == 1 {
				return c.first
			}
			return nil
		})
		want := []uint64{oldHandle}
		if c.want == nil {
			want = append(want, newHandle)
		}
		if !errors.Is(err, c.want) || !slices.Equal(used, want) {
			t.Errorf("%s: got %v after the handles %x, want %v after %x", name, err, used, c.want, want)
		}
		if tookEffect(err) != tookEffect(c.first) {
			t.Errorf("%s: %v lacks the outcomes of %v", name, err, c.first)
		}
	}
}

func TestCallersShareALookup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lookups, answer := 0, make(chan struct{})
		r := newRef(oldHandle, func(context.Context, wire.BucketOp) (uint64, uint64, error) {
			lookups++
			<-answer
			return newHandle, 7, nil
		})
		var callers sync.WaitGroup
		for range 10 {
			callers.Go(func() {
				if got, err := r.Follow(t.Context(), kv.Linearizable, oldHandle); got != newHandle || err != nil {
					t.Errorf("got %x, %v, want %x", got, err, newHandle)
				}
			})
		}
		synctest.Wait()
		ended, cancel := context.WithCancelCause(t.Context())
		cancel(kv.ErrUnknown) // the error of another call, as in an errgroup
		if _, err := r.Follow(ended, kv.Linearizable, oldHandle); kv.CodeOf(err) != kv.CodeUnavailable {
			t.Errorf("a caller that has left got %v, want %v", err, kv.ErrUnavailable)
		}
		close(answer)
		callers.Wait()
		if lookups != 1 {
			t.Errorf("got %d lookups, want 1", lookups)
		}
	})
}
