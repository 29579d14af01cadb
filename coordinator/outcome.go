package coordinator

import (
	"context"
	"errors"
	"fmt"

	"github.com/manykv/manykv/coordinator/route"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
	"github.com/manykv/manykv/transport"
)

// sentOutcome returns the outcome of a write whose request got no answer, as far as it is known.
func sentOutcome(op wire.Op, err error) kv.Outcome {
	var remote *transport.RemoteError
	switch {
	case lacksOperation(op, err), errors.Is(err, transport.ErrNotSent):
		return kv.OutcomeNotApplied
	case errors.As(err, &remote) && (remote.Code == transport.CodeRefused || remote.Code == transport.CodeDenied):
		return kv.OutcomeNotApplied // the handler was not run
	default:
		return kv.OutcomeUnknown
	}
}

// nodeError says why a node did not answer.
type nodeError struct {
	node sharding.NodeID
	err  error
}

func (e *nodeError) Error() string { return fmt.Sprintf("node %s: %v", e.node, e.err) }
func (e *nodeError) Unwrap() error { return e.err }

// timeUpError is the error of a batch that ended with its context. Its text mentions each fact
// once.
type timeUpError struct {
	class error  // kv.ErrUnavailable or kv.ErrUnknown
	left  string // how much was not done; "" if nothing was, or if the outcomes say so
	cause error  // why the context ended
	last  error  // error of the last attempt; nil if there was none
}

func (e *timeUpError) Error() string {
	text := fmt.Sprintf("%v: %s%v", e.class, e.left, e.cause)
	node, ofNode := errors.AsType[*nodeError](e.last)
	switch {
	case e.last == nil:
		return text
	case !errors.Is(e.last, transport.ErrLost) || !errors.Is(e.last, context.DeadlineExceeded) && !errors.Is(e.last, context.Canceled):
		return fmt.Sprintf("%s (%s)", text, kv.Detail(e.class, e.last.Error()))
	case ofNode:
		return fmt.Sprintf("%s (no answer from node %s)", text, node.node)
	default:
		return text + " (no answer)"
	}
}

func (e *timeUpError) Unwrap() []error {
	if e.last == nil {
		return []error{e.class, e.cause}
	}
	return []error{e.class, e.cause, e.last}
}

// finalResult reports whether the state machine has applied or refused the command for good.
func finalResult(r *wire.Result) bool {
	return r.Outcome == kv.OutcomeApplied || r.Outcome == kv.OutcomeNotApplied && finalCode(r.Code)
}

// finalCode reports whether a code is a refusal of the state machine, which it repeats for every
// copy of the command.
func finalCode(c kv.Code) bool {
	switch c {
	case kv.CodeNoSuchStore, kv.CodeExists, kv.CodeInvalid, kv.CodeTooLarge, kv.CodeConflict, kv.CodeNoSpace:
		return true
	default:
		return false
	}
}

// lacksOperation reports whether a node could not read an operation. All nodes can read those up to wire.OpList.
func lacksOperation(op wire.Op, err error) bool { return op > wire.OpList && route.CannotRead(err) }
