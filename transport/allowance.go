package transport

import (
	"sync/atomic"

	"github.com/manykv/manykv/internal/memory"
)

const (
	// maxClientPolls limits the concurrent long polls of one client. It is twice the Go client's limit
	// on watches, because a cancelled poll counts until its handler has returned.
	maxClientPolls = 2048
	// maxNodePolls is higher because a node forwards the long polls of many clients.
	maxNodePolls = 16 * maxClientPolls
)

// allowance limits one kind of requests on a connection. Long polls have their own: they are always
// in progress, and would otherwise lock out the calls.
type allowance struct {
	kind   string // for errors
	limit  int64
	active atomic.Int64   // requests that are being received or handled, or wait for room for their answer
	bytes  *memory.Budget // shared by all connections
}

func (a *acceptedConn) setAllowances() {
	a.calls = allowance{kind: "calls", limit: maxClientRequests, bytes: &a.t.gate.bytes}
	a.polls = allowance{kind: "long polls", limit: maxClientPolls, bytes: &a.t.gate.pollBytes}
	if a.node {
		a.calls.limit, a.polls.limit = maxNodeRequests, maxNodePolls
	}
}

// maxPollBytes is the size above which a request counts as a call, whatever its method. Otherwise a
// single one could use up the budget of all long polls.
const maxPollBytes = 128 << 10

func (a *acceptedConn) allowanceFor(h header) *allowance {
	if isPoll := a.t.cfg.LongPoll; isPoll != nil && isPoll(h.method) && h.total <= maxPollBytes {
		return &a.polls
	}
	return &a.calls
}

func (a *acceptedConn) hasRequests() bool { return a.calls.active.Load()+a.polls.active.Load() > 0 }
