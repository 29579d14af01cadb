package client_test

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
)

func appendX(value []byte, _ bool) ([]byte, error) { return append(value, 'x'), nil }

func TestConcurrentUpdatesLoseNothing(t *testing.T) {
	clients := []*realClient{openReal(t, false, kv.Limits{}), openReal(t, true, kv.Limits{})}
	const updates = 60
	var all sync.WaitGroup
	for i := range updates {
		all.Go(func() {
			if err := clients[i%2].b.Update(t.Context(), "k", appendX); err != nil {
				t.Error(err)
			}
		})
	}
	all.Wait()
	if got := len(clients[0].value(t, "k")); got != updates {
		t.Errorf("%d updates were applied, want %d", got, updates)
	}
}

func TestUpdateGivesOnlyNewKeysATTL(t *testing.T) {
	ctx, b := t.Context(), openReal(t, false, kv.Limits{}).b
	for i, ttl := range []time.Duration{time.Hour, 0, 9 * time.Hour} {
		testkit.Must(t, b.Expiring(ttl).Update(ctx, "k", func(_ []byte, found bool) ([]byte, error) {
			if found != (i > 0) {
				t.Errorf("update %d: found is %t", i, found)
			}
			return nil, nil
		}))
		if item := must(b.Items(ctx, []string{"k"}))[0]; item == nil || item.TTL == 0 || item.TTL > 2*time.Hour {
			t.Errorf("update %d: got %+v, want an empty value for an hour", i, item)
		}
	}
}

func TestUpdateStartsOverIfTheKeyExpires(t *testing.T) {
	ctx, c := t.Context(), openReal(t, false, kv.Limits{})
	testkit.Must(t, c.b.Set(ctx, "k", []byte("old")))
	errGone := errors.New("gone")
	err := c.b.Update(ctx, "k", func(value []byte, found bool) ([]byte, error) {
		if !found {
			return []byte("ignored"), errGone
		}
		must(c.b.Change(ctx, kv.Change{Key: "k", Do: kv.ChangeTTL, TTL: time.Millisecond}))
		testkit.Await(t, "the expiry", func() bool { return c.value(t, "k") == "" })
		return value, nil
	})
	if !errors.Is(err, errGone) || must(c.b.Exists(ctx, "k")) {
		t.Errorf("got %v and %q, want the function's error and no key", err, c.value(t, "k"))
	}
}

func TestUpdateKeepsAHashValid(t *testing.T) {
	ctx, b := t.Context(), openReal(t, false, kv.Limits{}).b
	hash := kv.AppendHash(nil, []kv.Field{{Name: []byte("f"), Value: []byte("v")}})
	must(b.Change(ctx, kv.Change{Key: "k", Do: kv.ChangeSet, Type: kv.TypeHash, Value: hash}))
	testkit.Must(t, b.Update(ctx, "k", func(value []byte, _ bool) ([]byte, error) { return value, nil }))
	if err := b.Update(ctx, "k", appendX); !errors.Is(err, kv.ErrInvalid) {
		t.Errorf("got %v, want %v", err, kv.ErrInvalid)
	}
}

// A second copy of the swap finds another version. If it reported a conflict, the update would be repeated.
func TestAnUpdateOfUnknownOutcomeIsAppliedOnce(t *testing.T) {
	bothWays(t, func(t *testing.T, through bool) {
		c, other := openReal(t, through, kv.Limits{}), openReal(t, false, kv.Limits{})
		for _, size := range []int{1, kv.MaxCommandBytes + 20<<10} { // the larger value is sent in pieces
			old := strings.Repeat("o", size)
			testkit.Must(t, c.b.Set(t.Context(), "k", []byte(old)))
			calls := 0
			err := cancelWhen(t, func() bool { return other.value(t, "k") != old }, func(ctx context.Context) error {
				return c.b.Update(ctx, "k", func(value []byte, found bool) ([]byte, error) {
					calls++
					c.stallAfter.Store(int64(size))
					return appendX(value, found)
				})
			})
			if !errors.Is(err, kv.ErrUnknown) {
				t.Fatalf("got %v, want %v", err, kv.ErrUnknown)
			}
			testkit.Must(t, other.b.Update(t.Context(), "k", appendX))
			c.resume()
			_, err = c.Retry(t.Context(), err)
			if added := c.value(t, "k")[size:]; err != nil || calls != 1 || added != "xx" {
				t.Errorf("%d bytes: got %v and %q after %d calls, want one x from each client", size, err, added, calls)
			}
		}
	})
}
