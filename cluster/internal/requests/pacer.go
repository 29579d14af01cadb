package requests

import (
	"context"
	"runtime"
	"sync/atomic"

	"github.com/manykv/manykv/transport"
)

// Go has no priorities: a heartbeat passes several goroutines, and each waits behind all that are
// ready to run. A thousand requests that arrive together would delay it past the election time-out.
// So when many requests are in progress, new ones begin a few at a time, each after the goroutines
// that were ready before it. The others wait outside the scheduler's queue, where they delay nobody.

const (
	// maxUnpaced is the number of requests in progress up to which new ones begin at once.
	maxUnpaced = 64
	// permitsAtOnce is how many requests begin for each pass through the scheduler's queue.
	permitsAtOnce = 16
)

// errCallerLeft is the answer to a request that was dropped. Its code says that nothing was done.
var errCallerLeft = &transport.RemoteError{Code: transport.CodeRefused, Message: "the request's time ran out before the node could begin it"}

// pacer spreads out the start of a burst of requests.
type pacer struct {
	inside  atomic.Int64  // requests between enter and leave
	permits chan struct{} // has a value for each request that waits in the scheduler's queue
}

// enter waits until a request may begin. It returns errCallerLeft if ctx has ended by then;
// otherwise leave must follow.
func (t *pacer) enter(ctx context.Context) error {
	if t.inside.Add(1) > maxUnpaced {
		select {
		case t.permits <- struct{}{}:
			runtime.Gosched()
			<-t.permits
		case <-ctx.Done():
		}
	}
	if ctx.Err() != nil {
		t.leave()
		return errCallerLeft
	}
	return nil
}

func (t *pacer) leave() { t.inside.Add(-1) }
