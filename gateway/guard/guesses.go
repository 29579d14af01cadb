package guard

import (
	"context"
	"errors"
	"net/netip"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/kv"
)

const (
	// wrongSecrets is how many wrong secrets a second from one address are refused without a delay.
	wrongSecrets = 5
	// refusalDelay is the delay of the others.
	refusalDelay = time.Second
	// maxDelayed limits the refusals that wait, of all addresses together. Each occupies a connection or a request
	// slot, which clients with right secrets need.
	maxDelayed = 128
	// wrongAddresses is the maximum number of addresses that are tracked.
	wrongAddresses = 4096
)

// Guesses slows down programs that keep sending a wrong secret.
//
// It never refuses a secret unchecked. Behind a proxy all clients have the same address, so one outdated secret would lock
// them all out. Nothing is lost by that: secrets are random and too long to guess, and a check costs only a hash.
type Guesses struct {
	mu      sync.Mutex // guards the fields below
	by      map[netip.Addr]*rate.Limiter
	delayed int
}

// Check calls check for a secret from a client with the given address (host:port), and returns its error.
// kv.ErrAccessDenied means that the secret is wrong, and may be returned only after a delay, or when ctx ends.
func (g *Guesses) Check(ctx context.Context, client string, check func() error) error {
	err := check()
	if errors.Is(err, kv.ErrAccessDenied) && g.beginDelay(hostOf(client)) {
		defer g.endDelay()
		wait.For(ctx, refusalDelay) // the response is the same if ctx ends
	}
	return err
}

// beginDelay counts a wrong secret, and reports whether its refusal must wait.
func (g *Guesses) beginDelay(from netip.Addr) bool {
	g.mu.Lock()
	defer g.mu.Unlock()

	if g.by[from] == nil {
		if g.by == nil || len(g.by) >= wrongAddresses {
			g.by = make(map[netip.Addr]*rate.Limiter)
		}
		g.by[from] = rate.NewLimiter(wrongSecrets, wrongSecrets)
	}

	if g.by[from].Allow() || g.delayed >= maxDelayed {
		return false
	}
	g.delayed++
	return true
}

func (g *Guesses) endDelay() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.delayed--
}
