package admission

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestGuesses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var g Guesses
		const one, again, other = "10.0.0.1:1", "10.0.0.1:2", "10.0.0.2:1"
		began := time.Now()
		for range wrongSecrets {
			g.Wait(t.Context(), one)
			g.Wait(t.Context(), again)
		}
		if took := time.Since(began).Round(time.Millisecond); took != time.Second {
			t.Errorf("%d answers to wrong secrets took %v, want 1 s", 2*wrongSecrets, took)
		}
		g.Wait(t.Context(), other)
		if took := time.Since(began).Round(time.Millisecond); took != time.Second {
			t.Errorf("another address waits, too: %v", took)
		}
		late, cancel := context.WithCancel(t.Context())
		cancel()
		g.Wait(late, one)
	})
}
