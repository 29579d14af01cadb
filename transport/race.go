package transport

import (
	"context"
	"errors"
	"slices"
	"syscall"
	"time"
)

// race tries the routes of an attempt with one set of credentials.
type race struct {
	*attempt
	creds *credentials

	waiting  []route // not started yet
	failed   []route // may be started again
	underWay int
	results  chan routeResult
	stops    map[string][]context.CancelFunc // by address
	failures map[string]error                // by address
}

type routeResult struct {
	route route
	conn  *outboundConn
	err   error
}

// connect tries the routes to a peer. It starts each when the previous one has failed or taken
// longer than a handshake, and returns the first connection that succeeds.
func (a *attempt) connect(ctx context.Context, creds *credentials) (*outboundConn, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	r := &race{
		attempt: a, creds: creds, waiting: a.link.routes(ctx, a.number), results: make(chan routeResult),
		stops: make(map[string][]context.CancelFunc), failures: make(map[string]error),
	}
	defer r.discardLate()
	tick := time.NewTicker(min(nextRoute, dialWait/time.Duration(2*len(r.waiting))))
	defer tick.Stop()
	patientUntil := time.Now().Add(a.link.patience())
	for {
		if r.underWay == 0 {
			if len(r.waiting) == 0 {
				return nil, reachError(r.failures, creds)
			}
			r.startNext(ctx)
		}
		select {
		case <-tick.C:
			if len(r.waiting) == 0 { // a process that is just starting may accept the next try
				r.waiting, r.failed = r.failed, nil
			}
			busy := r.reached.Load() > 0 && time.Now().Before(patientUntil)
			if len(r.waiting) > 0 && (!busy || r.waiting[0].carrier == CarrierTCP) {
				r.startNext(ctx)
			}
		case result := <-r.results:
			r.underWay--
			if result.err == nil {
				return result.conn, nil
			}
			r.recordFailure(result.route, result.err)
		}
	}
}

// patience returns how long an attempt does without QUIC while a host that has accepted its TCP
// connection has not completed the handshake. Usually the node is busy, and a second handshake would
// only add to its load. But if TCP has not worked before, the port may belong to another program.
func (l *link) patience() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.byTCP {
		return maxDialWait / 2
	}
	return dialWait - 2*nextRoute
}

func (r *race) startNext(ctx context.Context) {
	w := r.waiting[0]
	r.waiting = r.waiting[1:]
	r.underWay++
	ctx, stop := context.WithCancel(ctx)
	r.stops[w.addr] = append(r.stops[w.addr], stop)
	r.link.t.group.Go(func() { // the caller is in the group, so the group cannot grow from zero
		conn, err := r.connectBy(ctx, r.creds, w)
		r.results <- routeResult{w, conn, err}
	})
}

func (r *race) recordFailure(w route, err error) {
	if identityError(r.failures[w.addr], r.creds) != nil {
		return
	}
	rejected := identityError(err, r.creds) != nil
	if rejected || !errors.Is(r.failures[w.addr], syscall.ECONNREFUSED) {
		r.failures[w.addr] = err // a refusal says more than the time-out of QUIC that follows it
	}
	if w.carrier == CarrierTCP && errors.Is(err, syscall.ECONNREFUSED) {
		r.link.refused(err)
	}
	if !rejected {
		r.failed = append(r.failed, w)
		return
	}
	// The other carrier would reach the same process.
	there := func(other route) bool { return other.addr == w.addr }
	r.waiting, r.failed = slices.DeleteFunc(r.waiting, there), slices.DeleteFunc(r.failed, there)
	for _, stop := range r.stops[w.addr] {
		stop()
	}
}

// discardLate ends the connections of routes that succeed after the race.
func (r *race) discardLate() {
	for range r.underWay {
		r.link.t.group.Go(func() {
			if late := <-r.results; late.err == nil {
				late.conn.end(codeClosed, "not used")
			}
		})
	}
}

// reachError returns why a peer was not reached. It prefers errors other than that another node is
// at an address, since the peer may be at another address.
func reachError(failures map[string]error, creds *credentials) (why error) {
	for _, err := range failures {
		if why == nil || identityError(err, creds) == nil {
			why = err
		}
	}
	return why
}
