package route

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
	"github.com/manykv/manykv/transport"
)

// Nodes of older versions lack some methods and operations. They refuse these, and then get a
// request that they support. The refusal has an error code, except from versions
// 0.1.0, 0.2.0 and 0.3.0, which are recognised by the text of their errors. Nothing else in
// this package depends on the text of a node's errors.

// refusedAs reports whether a node refused a call with the given code or, as those three versions do,
// with a matching text.
func refusedAs(err error, code transport.Code, text func(message string) bool) bool {
	remote, ok := errors.AsType[*transport.RemoteError](err)
	return ok && (remote.Code == code || remote.Code == transport.CodeFailed && text(remote.Message))
}

// LacksMethod reports whether a node does not support the method of a call.
func LacksMethod(err error) bool {
	return refusedAs(err, transport.CodeNoMethod, func(message string) bool { return strings.HasPrefix(message, wire.NoSuchMethod) })
}

// CannotRead reports whether a node could not decode a request, and so did nothing.
func CannotRead(err error) bool {
	return refusedAs(err, transport.CodeMalformed, func(message string) bool { return strings.Contains(message, kv.ErrMalformed.Error()) })
}

// ErrNoOrder is the error of requests about ordered buckets to nodes of older versions.
var ErrNoOrder = fmt.Errorf("%w: ordered buckets need format version %d, which a node's program does not support: update all nodes",
	kv.ErrInvalid, kv.OrderedVersion)

// recheckAfter is how long a node is assumed to lack a method: it may be updated meanwhile.
const recheckAfter = 10 * time.Second

// MethodSupport remembers which nodes lack a method that was added after the first release, so that
// they get an older request. The zero value is ready for use.
type MethodSupport struct {
	mu      sync.Mutex
	without map[sharding.NodeID]time.Time // and since when
}

// Call calls a node with the method. known is false if the node does not support it.
func (n *MethodSupport) Call(node sharding.NodeID, call func() ([]byte, error)) (answer []byte, known bool, err error) {
	n.mu.Lock()
	since, without := n.without[node]
	n.mu.Unlock()
	if without && time.Since(since) < recheckAfter {
		return nil, false, nil
	}
	answer, err = call()
	without = LacksMethod(err)
	n.mu.Lock()
	defer n.mu.Unlock()
	if !without {
		delete(n.without, node)
		return answer, true, err
	}
	if n.without == nil {
		n.without = make(map[sharding.NodeID]time.Time)
	}
	n.without[node] = time.Now()
	return nil, false, nil
}
