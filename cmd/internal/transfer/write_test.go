package transfer

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/manykv/manykv/cmd/internal/transfer/transfertest"
	"github.com/manykv/manykv/kv"
)

// TestSmallerBatches: a cluster may allow less in a batch than transfers send.
func TestSmallerBatches(t *testing.T) {
	for _, ttl := range []time.Duration{0, time.Hour} {
		m := transfertest.New()
		m.Before = func(_, keys int) error {
			if keys > 300 {
				return fmt.Errorf("%w: a batch of %d keys", kv.ErrTooLarge, keys)
			}
			return nil
		}
		sender := Config{Timeout: time.Minute}.NewSender(t.Context())
		changes := make([]kv.Change, 1000)
		for i := range changes {
			changes[i] = kv.Change{Key: fmt.Sprint(i), Do: kv.ChangeSet, TTL: ttl}
		}
		if err := sender.Set(t.Context(), m, changes); err != nil || len(m.Values) != 1000 || m.Calls != 7 {
			t.Errorf("got %v and %d keys after %d calls, want 1000 after 4 that were written and 3 that were not", err, len(m.Values), m.Calls)
		}
		m.Before = func(int, int) error { return kv.ErrTooLarge }
		if err := sender.Set(t.Context(), m, changes); !errors.Is(err, kv.ErrTooLarge) {
			t.Errorf("a value that is too large alone: got %v", err)
		}
	}
}

// canned is a bucket and a client that give prepared answers, and then succeed.
type canned struct {
	setter
	answers []error
	calls   []string // the keys of each new call, or "retry"
}

func (s *canned) answer(call string) error {
	s.calls = append(s.calls, call)
	if len(s.calls) > len(s.answers) {
		return nil
	}
	return s.answers[len(s.calls)-1]
}

func (s *canned) SetMany(_ context.Context, pairs []kv.Pair) error {
	keys := ""
	for _, p := range pairs {
		keys += p.Key
	}
	return s.answer(keys)
}

func (s *canned) Retry(context.Context, error) (int64, error) { return 0, s.answer("retry") }

// A new call with a key that may be applied could overwrite another client's later value.
func TestOnlyUnappliedKeysAreSentAsANewWrite(t *testing.T) {
	const no, unknown, applied = kv.OutcomeNotApplied, kv.OutcomeUnknown, kv.OutcomeApplied
	failed := func(cause error, outcomes ...kv.Outcome) error { return &kv.BatchError{Outcomes: outcomes, Err: cause} }
	held := func(cause error, outcomes ...kv.Outcome) error {
		return &kv.BatchError{Outcomes: outcomes, Call: 7, Err: errors.Join(kv.ErrUnknown, cause)}
	}
	inDoubt := held(nil, applied, unknown, no)
	for _, c := range []struct {
		name    string
		answers []error
		calls   []string
		want    []kv.Outcome // nil: the write succeeds
	}{
		{"never sent", []error{kv.ErrUnavailable}, []string{"abc", "abc"}, nil},
		{"partly applied", []error{failed(kv.ErrBusy, no, applied, no)}, []string{"abc", "ac"}, nil},
		{"partly too large", []error{failed(kv.ErrTooLarge, no, applied, no)}, []string{"abc", "a", "c"}, nil},
		{"unknown", []error{held(nil, unknown, unknown, unknown)}, []string{"abc", "retry"}, nil},
		{"partly unknown", []error{inDoubt, failed(kv.ErrUnavailable, applied, applied, no)}, []string{"abc", "retry", "c"}, nil},
		{"too late", []error{inDoubt, failed(errors.Join(kv.ErrUnknown, kv.ErrInvalid), applied, unknown, no)},
			[]string{"abc", "retry"}, []kv.Outcome{applied, unknown, no}},
		{"retried in vain", slices.Repeat([]error{inDoubt}, retryAttempts),
			append([]string{"abc"}, slices.Repeat([]string{"retry"}, retryAttempts-1)...), []kv.Outcome{applied, unknown, no}},
		{"shards fill up", []error{
			held(kv.ErrNoSpace, applied, unknown, no), failed(kv.ErrNoSpace, applied, no, no), failed(kv.ErrNoSpace, no, applied), kv.ErrNoSpace,
		}, []string{"abc", "retry", "bc", "b"}, []kv.Outcome{applied, no, applied}},
	} {
		synctest.Test(t, func(t *testing.T) {
			to := &canned{answers: c.answers}
			changes := []kv.Change{{Key: "a", Do: kv.ChangeSet}, {Key: "b", Do: kv.ChangeSet}, {Key: "c", Do: kv.ChangeSet}}
			err := Config{Resend: to, SpaceWait: 2 * roomPause}.NewSender(t.Context()).Set(t.Context(), to, changes)
			var got []kv.Outcome
			if batch, ok := errors.AsType[*kv.BatchError](err); ok {
				got = batch.Outcomes
			}
			if (err == nil) != (c.want == nil) || !slices.Equal(got, c.want) || !slices.Equal(to.calls, c.calls) {
				t.Errorf("%s: got %v after the calls %q, want the outcomes %v after %q", c.name, err, to.calls, c.want, c.calls)
			}
		})
	}
}
