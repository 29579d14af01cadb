package transport

import (
	"context"
	"errors"
	"slices"
	"syscall"
	"time"

	"github.com/manykv/manykv/transport/certs"
)

// race tries the routes of an attempt with one set of credentials.
type race struct {
	*attempt
	creds *certs.Credentials
	began time.Time
	addrs int // how many addresses the routes have

	fallbacks int     // QUIC routes that may be started before the next pause
	waiting   []route // not started yet
	failed    []route // may be started again
	underWay  int
	results   chan routeResult
	stops     map[string][]context.CancelFunc // by address
	failures  map[string]error                // by address
}

type routeResult struct {
	route route
	conn  *dialledConn
	err   error
}

// connect tries the routes to a peer. It starts each when the previous one has failed or taken
// longer than a handshake, and returns the first connection that succeeds.
func (a *attempt) connect(ctx context.Context, creds *certs.Credentials) (*dialledConn, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	r := &race{
		attempt: a, creds: creds, waiting: a.link.routes(ctx, a.number), results: make(chan routeResult),
		stops: make(map[string][]context.CancelFunc), failures: make(map[string]error),
	}
	r.began, r.addrs = time.Now(), len(r.waiting)/len(a.link.carriers())
	defer r.discardLate()
	tick := time.NewTicker(min(nextRoute, dialWait/time.Duration(2*len(r.waiting))))
	defer tick.Stop()
	for {
		if r.underWay == 0 && !r.startNext(ctx) {
			return nil, reachError(r.failures, creds)
		}
		select {
		case <-tick.C:
			if !r.startNext(ctx) { // a process that is just starting may accept the next try
				r.waiting, r.failed = append(r.waiting, r.failed...), nil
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

// startNext starts the first waiting route that may be tried now. It returns false if there is none.
func (r *race) startNext(ctx context.Context) bool {
	i := slices.IndexFunc(r.waiting, func(w route) bool { return w.carrier == r.link.carriers()[0] || r.mayFallBack() })
	if i < 0 {
		return false
	}
	w := r.waiting[i]
	r.waiting = slices.Delete(r.waiting, i, i+1)
	r.underWay++
	ctx, stop := context.WithCancel(ctx)
	r.stops[w.addr] = append(r.stops[w.addr], stop)
	r.link.t.goroutines.Go(func() { // the caller is one of them, so their count cannot grow from zero
		conn, err := r.connectBy(ctx, r.creds, w)
		r.results <- routeResult{w, conn, err}
	})
	return true
}

// mayFallBack reports whether the next QUIC route may be started beside those over TCP.
func (r *race) mayFallBack() bool {
	if r.fallbacks == 0 && (r.reached.Load() == 0 || time.Since(r.began) >= slowHandshake) && r.link.fallbackIsDue() {
		r.fallbacks = r.addrs
	}
	if r.fallbacks == 0 {
		return false
	}
	r.fallbacks--
	return true
}

// isRejection reports whether a route has led to a process that is not the wanted one, or does not want us.
func (r *race) isRejection(err error) bool {
	return identityError(err, r.creds) != nil || errors.Is(err, ErrOtherCluster)
}

func (r *race) recordFailure(w route, err error) {
	if r.isRejection(r.failures[w.addr]) {
		return
	}
	rejected := r.isRejection(err)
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
		r.link.t.goroutines.Go(func() {
			if late := <-r.results; late.err == nil {
				late.conn.end(codeClosed, "not used")
			}
		})
	}
}

// reachError returns why a peer was not reached. It prefers errors other than that another node is
// at an address, since the peer may be at another address.
func reachError(failures map[string]error, creds *certs.Credentials) (why error) {
	for _, err := range failures {
		if why == nil || identityError(err, creds) == nil {
			why = err
		}
	}
	return why
}
