package transport

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
)

// attempt is one attempt to connect a link, over all its routes.
type attempt struct {
	link    *link
	number  int          // selects one of several addresses of a host name
	reached atomic.Int32 // the routes under way on which the peer's host has responded
}

var (
	errNoResponse = errors.New("no response in time")
	errSlowPeer   = errors.New("the host accepts connections, but the node has not answered yet")
)

// run returns the connection once the server has accepted us: with TLS 1.3, our handshake completes before the
// server has verified our certificate.
func (a *attempt) run(ctx context.Context) (*dialledConn, error) {
	t, l := a.link.t, a.link
	ctx, cancel := context.WithTimeoutCause(ctx, maxDialWait, errNoResponse)
	defer cancel()
	ctx, giveUp := context.WithCancelCause(ctx)
	defer giveUp(nil)
	t.goroutines.Go(func() { // safe during Close, which also waits for this goroutine
		a.watch(ctx)
		giveUp(errNoResponse)
	})
	creds := t.credsFor(l)
	for {
		conn, err := a.connect(ctx, creds)
		if err == nil {
			return conn, nil
		}
		if refused := identityError(err, creds); refused != nil {
			switch other := t.alternative(creds, err); {
			case other == nil:
				t.stats.refusedPeers.Add(1)
				err = refused
			case ctx.Err() == nil:
				creds = other
				continue
			default: // not final: the next attempt can try the other credentials
				err = context.Cause(ctx)
			}
		}
		if alert, ok := alertOf(err); ok && alert == alertInternalError && !t.cfg.Accept {
			err = fmt.Errorf("%w (the node may have too many clients: its log names the limit)", err)
		}
		return nil, fmt.Errorf("dial %s: %w", l, err)
	}
}

// watch returns when ctx ends, or when the attempt should be given up.
func (a *attempt) watch(ctx context.Context) {
	for {
		step, cancel := context.WithTimeout(ctx, dialWait)
		<-step.Done()
		cancel()
		if ctx.Err() != nil || !a.onlySlow(step) {
			return
		}
	}
}

// onlySlow reports whether an attempt that has outlasted step is merely waiting for a busy process, the peer's or
// ours. Starting again would then waste the work that both sides have done.
func (a *attempt) onlySlow(step context.Context) bool {
	if a.reached.Load() == 0 {
		return noticedLate(step) || a.link.t.cfg.Dial != nil // a tunnel may take many round trips to open
	}
	a.link.noteFailure(errSlowPeer)
	return true
}

// explain replaces a bare context error with its cause.
func explain(attempt context.Context, err error) error {
	if ended := attempt.Err(); ended != nil && errors.Is(err, ended) {
		return context.Cause(attempt)
	}
	return err
}
