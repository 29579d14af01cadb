package guard

import (
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"net/netip"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/kv"
)

const (
	// wrongSecrets is how many wrong secrets from one address get a turn per second: more than a misconfigured
	// program needs. Secrets are too long to guess, but each attempt costs the node work and a line in its log.
	wrongSecrets = 5
	// waitingSecrets is how many wrong secrets from one address may wait for their turn. Each occupies a connection
	// or a request slot, and the last one waits for 10 s, the default time-out of a request.
	waitingSecrets = 50
	// wrongAddresses is the maximum number of addresses that are tracked.
	wrongAddresses = 4096
	// knownClients is how many of the connections that have authenticated most recently are remembered at least.
	// It exceeds the default limit for Redis clients.
	knownClients = 1 << 14
)

// errUnchecked is the answer to any secret, right or wrong, from an address with too many wrong ones.
var errUnchecked = fmt.Errorf("%w: the secret was not checked, because too many wrong ones came from this address; retry in a second", kv.ErrBusy)

// secretSeed makes the hashes of secrets unpredictable.
var secretSeed = maphash.MakeSeed()

// Guesses limits how fast an address can try secrets. A delay alone would not do that: a client can open more
// connections, and need not wait for an answer to know that it is late.
type Guesses struct {
	mu       sync.Mutex // guards the fields below
	by       map[netip.Addr]*rate.Limiter
	checking map[netip.Addr]int // number of checks in progress
	checked  chan struct{}      // closed when a check ends; nil if nobody waits for that
	// known has the hash of the secret with which each connection last succeeded. When it is full, it replaces older.
	known, older map[string]uint64
}

// Check calls check for a secret from a client with the given address (host:port), and returns its error.
// kv.ErrAccessDenied means that the secret is wrong, and is returned only at the address's turn, or when ctx ends.
//
// While too many wrong secrets from the address wait, Check returns kv.ErrBusy without calling check. The exception
// is a connection that repeats the secret with which it last succeeded, as HTTP clients do. Right secrets never count
// towards the limit.
func (g *Guesses) Check(ctx context.Context, client, secret string, check func() error) error {
	hash := maphash.String(secretSeed, secret)
	if g.repeats(client, hash) { // it is no guess, even if the secret has been replaced since
		err := check()
		if errors.Is(err, kv.ErrAccessDenied) {
			g.forget(client)
		}
		return err
	}
	from := hostOf(client)
	if err := g.begin(ctx, from); err != nil {
		return err
	}
	err := check()
	delay := g.end(from, errors.Is(err, kv.ErrAccessDenied))
	if err == nil {
		g.remember(client, hash)
	}
	if delay > 0 {
		wait.For(ctx, delay) // the response is the same if ctx ends, and the turn stays used
	}
	return err
}

// begin waits until an address has room for another wrong secret, even if all checks in progress fail.
func (g *Guesses) begin(ctx context.Context, from netip.Addr) error {
	for {
		checked, err := g.tryBegin(from)
		if checked == nil {
			return err
		}
		select {
		case <-checked:
		case <-ctx.Done():
			return fmt.Errorf("%w: the secret was not checked in time; retry in a second", kv.ErrBusy)
		}
	}
}

// tryBegin is begin, but returns a channel instead of waiting for it.
func (g *Guesses) tryBegin(from netip.Addr) (checked <-chan struct{}, err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	room := waitingSecrets + wrongSecrets
	if l := g.by[from]; l != nil {
		room = int(waitingSecrets + l.Tokens())
	}
	switch {
	case room <= 0:
		return nil, errUnchecked
	case room <= g.checking[from]:
		if g.checked == nil {
			g.checked = make(chan struct{})
		}
		return g.checked, nil
	case g.checking == nil:
		g.checking = make(map[netip.Addr]int)
	}
	g.checking[from]++
	return nil, nil
}

// end ends a check. For a wrong secret, it takes the address's next turn and returns the time until then.
func (g *Guesses) end(from netip.Addr, wrong bool) time.Duration {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.checking[from]--
	if g.checking[from] == 0 {
		delete(g.checking, from)
	}
	if g.checked != nil {
		close(g.checked)
		g.checked = nil
	}
	if !wrong {
		return 0
	}
	return g.turns(from).Reserve().Delay()
}

// turns returns the limiter for the wrong secrets of an address. The caller holds mu.
func (g *Guesses) turns(from netip.Addr) *rate.Limiter {
	if l := g.by[from]; l != nil {
		return l
	}
	if g.by == nil || len(g.by) >= wrongAddresses {
		g.by = make(map[netip.Addr]*rate.Limiter)
	}
	g.by[from] = rate.NewLimiter(wrongSecrets, wrongSecrets)
	return g.by[from]
}

// repeats reports whether a connection has last succeeded with the same secret. If not, it forgets the connection.
// Otherwise clients that share it through a proxy could compare any number of guesses with that secret.
func (g *Guesses) repeats(client string, hash uint64) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if last, ok := g.known[client]; ok && last == hash {
		return true
	}
	last, ok := g.older[client]
	delete(g.known, client)
	delete(g.older, client)
	if !ok || last != hash {
		return false
	}
	g.add(client, hash)
	return true
}

func (g *Guesses) remember(client string, hash uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.add(client, hash)
}

// add is remember for a caller that holds mu.
func (g *Guesses) add(client string, hash uint64) {
	if g.known == nil || len(g.known) >= knownClients {
		g.known, g.older = make(map[string]uint64), g.known
	}
	g.known[client] = hash
}

func (g *Guesses) forget(client string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	delete(g.known, client)
	delete(g.older, client)
}
