// Package admission protects gateways from clients that demand too much: it limits memory and guesses of secrets, and
// recognises clients on the same machine. All types are safe for concurrent use.
//
// All gateways of a node share one memory.Budget for what they read for clients. A read carries a Reservation. When
// the node knows the size of a large answer, it reserves memory there before it receives the answer. If there is too
// little, the answer is skipped. The reader then releases what it holds, waits for its turn, and reads again. Memory
// stays reserved until the client has received the answer.
package admission

import (
	"context"
	"net/netip"
	"sync"

	"golang.org/x/time/rate"
)

const (
	// wrongSecrets is how many wrong secrets from one address get a turn per second: more than a misconfigured
	// program needs. Secrets are too long to guess, but each attempt costs the node work and a line in its log.
	wrongSecrets = 5
	// wrongAddresses is the maximum number of addresses that are tracked.
	wrongAddresses = 4096
)

// Guesses delays responses to wrong secrets.
type Guesses struct {
	mu sync.Mutex
	by map[netip.Addr]*rate.Limiter
}

// Wait returns when a client with the given address (host:port) may be told that its secret is wrong, or when ctx
// ends. It returns at once if that turn comes after the deadline: otherwise one client could occupy all request slots.
func (g *Guesses) Wait(ctx context.Context, client string) {
	from := hostOf(client)
	g.mu.Lock()
	if g.by == nil || len(g.by) >= wrongAddresses {
		g.by = make(map[netip.Addr]*rate.Limiter)
	}
	l := g.by[from]
	if l == nil {
		l = rate.NewLimiter(wrongSecrets, wrongSecrets)
		g.by[from] = l
	}
	g.mu.Unlock()
	_ = l.Wait(ctx) // the response is the same if ctx ends
}
