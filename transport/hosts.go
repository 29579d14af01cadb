package transport

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"sync"
	"time"
)

// A lookup takes seconds if the first name server is down, but an attempt to connect ends after dialWait. So a lookup
// outlives the attempt that began it, and the next attempt gets its answer. An outdated address does no harm, because
// certificates prove which node is there.

const (
	// freshWait is how long a lookup may take before attempts use the previous answer.
	freshWait = 200 * time.Millisecond
	// maxLookupWait leaves a resolver the time to give up on several name servers.
	maxLookupWait = 30 * time.Second
)

// hostTable has the newest lookup of each "host:port" that is being resolved, or that has addresses.
type hostTable struct {
	mu      sync.Mutex
	lookups map[string]*hostLookup
}

type hostLookup struct {
	began    time.Time
	previous []netip.AddrPort // the last answer before this lookup; may be nil

	done  chan struct{} // closed when the fields below are set
	addrs []netip.AddrPort
	err   error
}

func (h *hostLookup) running() bool {
	select {
	case <-h.done:
		return false
	default:
		return true
	}
}

// resolve is Lookup for dialling. It returns the previous answer while the name server is slow or fails.
func (t *Transport) resolve(ctx context.Context, addr string) ([]netip.AddrPort, error) {
	if literal, err := netip.ParseAddrPort(addr); err == nil {
		return []netip.AddrPort{literal}, nil
	}
	h := t.joinLookup(addr)
	if h == nil {
		return nil, ErrClosed
	}
	var slow <-chan time.Time
	if h.previous != nil {
		slow = time.After(freshWait - time.Since(h.began))
	}
	select {
	case <-h.done:
		return h.addrs, h.err
	case <-slow:
		return h.previous, nil
	case <-ctx.Done():
		host, _, _ := net.SplitHostPort(addr) // Lookup refuses a malformed address at once
		return nil, &net.DNSError{Name: host, Err: "i/o timeout", UnwrapErr: ctx.Err(), IsTimeout: true}
	}
}

// joinLookup returns the running lookup of an address, and starts one if there is none. It returns nil after Close.
func (t *Transport) joinLookup(addr string) *hostLookup {
	t.hosts.mu.Lock()
	defer t.hosts.mu.Unlock()
	last := t.hosts.lookups[addr]
	if last != nil && last.running() {
		return last
	}
	h := &hostLookup{began: time.Now(), done: make(chan struct{})}
	if last != nil {
		h.previous = last.addrs
	}
	if !t.goUnlessClosed(func() { t.runLookup(addr, h) }) {
		return nil
	}
	t.hosts.lookups[addr] = h
	return h
}

func (t *Transport) runLookup(addr string, h *hostLookup) {
	ctx, cancel := context.WithTimeout(t.ctx, maxLookupWait)
	defer cancel()
	h.addrs, h.err = t.Lookup(ctx, addr)
	if failed, ok := errors.AsType[*net.DNSError](h.err); ok && !failed.IsNotFound && h.previous != nil {
		h.addrs, h.err = h.previous, nil
	}
	t.hosts.mu.Lock()
	defer t.hosts.mu.Unlock()
	if h.err != nil {
		delete(t.hosts.lookups, addr)
	}
	close(h.done)
}
