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

func (g *Guesses) try(ctx context.Context, client, secret string) error {
	return g.Check(ctx, client, func() error {
		if secret != "right" {
			return kv.ErrAccessDenied
		}
		return nil
	})
}

func TestWrongSecretsAreSlowedDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, began := new(Guesses), time.Now()
		for range 2 * wrongSecrets {
			if err := g.try(t.Context(), "10.0.0.1:1", "wrong"); !errors.Is(err, kv.ErrAccessDenied) {
				t.Errorf("got %v, want access denied", err)
			}
		}
		if took := time.Since(began); took != time.Second {
			t.Errorf("%d answers to wrong secrets took %v, want 1 s", 2*wrongSecrets, took)
		}
	})
}

func TestARightSecretIsAdmittedAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := new(Guesses)
		var all sync.WaitGroup
		defer all.Wait()
		var waiting atomic.Int64
		for i := range 5000 {
			all.Go(func() {
				waiting.Add(1)
				defer waiting.Add(-1)
				if err := g.try(t.Context(), fmt.Sprintf("10.0.0.%d:%d", i%50, 1000+i), "wrong"); !errors.Is(err, kv.ErrAccessDenied) {
					t.Errorf("a wrong secret got %v, want access denied", err)
				}
			})
		}
		synctest.Wait()
		if got := waiting.Load(); got != maxDelayed {
			t.Errorf("%d refusals occupy the gateway, want %d", got, maxDelayed)
		}

		began := time.Now()
		if err := g.try(t.Context(), "10.0.0.1:1", "right"); err != nil || time.Since(began) > 0 {
			t.Errorf("the right secret got %v after %v", err, time.Since(began))
		}
	})
}
