package coordinator

import (
	"context"
	"crypto/sha256"
	"testing"
	"testing/synctest"
	"time"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

func TestANodeRemembersAKeyUntilReadsSeeItsReceipt(t *testing.T) {
	for _, c := range []struct {
		name            string
		reused, inDoubt bool
		want            time.Duration
	}{{"finished", false, false, rememberFor}, {"in doubt", false, true, retryWindow}, {"refused", true, false, 0}} {
		synctest.Test(t, func(t *testing.T) {
			r := &Receipts{c: new(Coordinator)}
			attempt := func(request byte) *Attempt {
				return &Attempt{receipts: r, request: Request{Key: "key", Hash: [sha256.Size]byte{request}}}
			}
			first, other := attempt(1), attempt(2)
			first.reused, first.call.inDoubt = c.reused, c.inDoubt
			if !first.acquireKey() || !first.acquireKey() {
				t.Fatalf("%s: a new key was refused", c.name)
			}
			time.Sleep(time.Hour)
			if other.acquireKey() {
				t.Fatalf("%s: the key of a running request was reused", c.name)
			}
			first.End()
			ended := time.Now()
			for !other.acquireKey() && time.Since(ended) < time.Hour {
				time.Sleep(time.Second)
			}
			if got := time.Since(ended); got != c.want {
				t.Errorf("%s: the key was free after %v, want %v", c.name, got, c.want)
			}
		})
	}
}

func TestPendingReceiptsOutlastAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, err := New(Config{FetchMap: func(context.Context, uint64) (*sharding.Map, error) { return nil, kv.ErrUnavailable }})
		testkit.Must(t, err)
		r := c.NewReceipts()
		expect := func(when string, pending bool) {
			t.Helper()
			if found, full := r.pending.find("key") != nil, r.pending.isFull(); found != pending || full != pending {
				t.Errorf("%s: found is %v and full is %v, want %v", when, found, full, pending)
			}
		}
		fill := func() {
			for _, key := range []string{"key", "other"} {
				r.storeLater(key, make([]byte, maxPendingBytes/2))
			}
		}
		fill()
		time.Sleep(retryWindow - time.Second)
		expect("during the outage", true)
		time.Sleep(time.Minute)
		expect("after the last try", false)
		fill()
		r.Flush()
		expect("after Flush", false)
		time.Sleep(time.Minute) // lets the coordinator's goroutines end
	})
}
