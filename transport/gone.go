package transport

import (
	"context"
	"errors"
	"syscall"
	"time"

	"github.com/manykv/manykv/internal/wait"
)

// exitWait is how long a process may take to die, and our connections to it to end. A host that is
// down does not refuse connections.
const exitWait = 200 * time.Millisecond

// Gone reports whether a node's process has ended: its host refuses connections, and existing ones
// have ended. The port stays open as long as the process lives. If the host is down or the node
// does not use TCP, Gone cannot tell, and returns false.
func (t *Transport) Gone(ctx context.Context, node string) bool {
	addr, ok := t.cfg.Resolve(node)
	if !ok || t.cfg.Carrier == CarrierQUIC {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, exitWait)
	defer cancel()
	// A process that is being killed may still accept connections after its existing ones have ended.
	var pauses wait.Backoff
	for {
		if t.refuses(ctx, addr) && t.CarrierTo(node) == "" {
			return true
		}
		if !wait.For(ctx, pauses.Next(time.Millisecond, exitWait)) {
			return false
		}
	}
}

// refuses reports whether the host at an address refuses connections there.
func (t *Transport) refuses(ctx context.Context, addr string) bool {
	at, err := t.dialTarget(ctx, addr, 0)
	if err != nil {
		return false
	}
	conn, err := t.connectTCP(ctx, at)
	if err == nil {
		_ = conn.Close() // nothing was sent on it
	}
	return errors.Is(err, syscall.ECONNREFUSED)
}
