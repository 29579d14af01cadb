package guard

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/manykv/manykv/kv"
)

// gateway checks secrets, which takes a millisecond.
type gateway struct {
	Guesses
	right  string
	checks atomic.Int64
}

func (g *gateway) try(ctx context.Context, client, secret string) error {
	return g.Check(ctx, client, secret, func() error {
		g.checks.Add(1)
		time.Sleep(time.Millisecond)
		if secret != g.right {
			return kv.ErrAccessDenied
		}
		return nil
	})
}

// flood tries a secret on many connections at once, and returns how many were told to retry. It does not wait for
// delayed answers.
func (g *gateway) flood(ctx context.Context, secret string) (busy int64) {
	ctx, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
	defer cancel()
	var refused atomic.Int64
	var all sync.WaitGroup
	for port := range 1000 {
		all.Go(func() {
			if errors.Is(g.try(ctx, fmt.Sprint("10.0.0.1:", 1000+port), secret), kv.ErrBusy) {
				refused.Add(1)
			}
		})
	}
	all.Wait()
	return refused.Load()
}

// Neither more connections nor hanging up early get more secrets checked.
func TestGuessingIsSlow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := &gateway{right: "right"}
		began := time.Now()
		for range 30 {
			g.flood(t.Context(), "wrong")
		}
		maxChecks := waitingSecrets + wrongSecrets + int64(wrongSecrets*time.Since(began).Seconds())
		if got := g.checks.Load(); got > maxChecks || got < maxChecks-wrongSecrets {
			t.Errorf("%d secrets were checked in %v, want about %d", got, time.Since(began), maxChecks)
		}
	})
}

func TestWrongSecretsWaitForTheirTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := &gateway{right: "right"}
		began := time.Now()
		for range 2 * wrongSecrets {
			if err := g.try(t.Context(), "10.0.0.1:1", "wrong"); !errors.Is(err, kv.ErrAccessDenied) {
				t.Errorf("got %v, want access denied", err)
			}
		}
		if took := time.Since(began).Round(10 * time.Millisecond); took != time.Second {
			t.Errorf("%d answers to wrong secrets took %v, want 1 s", 2*wrongSecrets, took)
		}
	})
}

func TestAPoolWithTheRightSecretIsAdmitted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := &gateway{right: "right"}
		if busy := g.flood(t.Context(), "right"); busy > 0 {
			t.Errorf("%d connections were refused", busy)
		}
		g.right = "replaced"
		g.flood(t.Context(), "right")
		if err := g.try(t.Context(), "10.0.0.1:1", "replaced"); err != nil {
			t.Errorf("after the pool has used its old secret once more: %v", err)
		}
	})
}

func TestWhoIsRefusedDuringGuessing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := &gateway{right: "right"}
		const known, fresh, elsewhere = "10.0.0.1:1", "10.0.0.1:2", "10.0.0.2:1"
		want := func(client, secret string, want error) {
			t.Helper()
			if err := g.try(t.Context(), client, secret); !errors.Is(err, want) {
				t.Errorf("%s with the %s secret: got %v, want %v", client, secret, err, want)
			}
		}
		for i := range 3 * knownClients { // a connection that is in use outlasts any number of others
			g.remember(fmt.Sprint("other ", i), 0)
			if i%(knownClients/2) == 0 {
				want(known, "right", nil)
			}
		}
		g.flood(t.Context(), "wrong")
		want(known, "right", nil)
		want(elsewhere, "right", nil)
		checks := g.checks.Load()
		want(fresh, "right", errUnchecked)
		want(fresh, "wrong", errUnchecked)
		want(known, "wrong", errUnchecked)
		want(known, "right", errUnchecked) // or the answer would tell right guesses from wrong ones
		if got := g.checks.Load() - checks; got > 0 {
			t.Errorf("%d refused secrets were checked", got)
		}
		time.Sleep(time.Second)
		want(fresh, "right", nil)
	})
}
