package route

import (
	"context"
	"errors"
	"time"

	"github.com/manykv/manykv/internal/cause"
	"github.com/manykv/manykv/transport"
)

// MinAttempt is the minimum time that a coordinating node gets to answer before another one is asked:
// as long as a leader gets to answer a write.
const MinAttempt = 4 * time.Second

// AnyNode sends a request to any node, possibly to another one each time. That node coordinates it.
type AnyNode func(ctx context.Context, method byte, request []byte) ([]byte, error)

// Read sends a request that changes nothing, and resends it if the connection to the node ends.
func (call AnyNode) Read(ctx context.Context, method byte, request []byte) ([]byte, error) {
	for backoff := (Backoff{}); ; {
		answer, err := call(ctx, method, request)
		if !errors.Is(err, transport.ErrLost) || transport.IsFinal(err) || ctx.Err() != nil || !backoff.Wait(ctx, true) {
			return answer, cause.Ended(ctx, err)
		}
	}
}
