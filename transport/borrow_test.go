package transport

import (
	"bytes"
	"context"
	"testing"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/transport/certs"
)

// A handler may keep a request that it does not borrow, and use a borrowed one until it returns, even if its caller has left.
func TestOnlyReturnedRequestsAreReused(t *testing.T) {
	const kept, abandoned, other, size = 1, 2, 3, 256
	w := newCluster(t, "c")
	held := make(chan []byte, 1)
	w.node("n1", func(cfg *Config) {
		cfg.Borrows = func(method byte, _ []byte) bool { return method != kept }
		cfg.Handle = func(_ context.Context, _ certs.Identity, method byte, req []byte) ([]byte, error) {
			if method != other {
				held <- req
			}
			if method == abandoned {
				<-t.Context().Done()
			}
			return nil, nil
		}
	})
	client := w.client("client")
	call := func(ctx context.Context, method byte) error {
		_, err := client.Call(ctx, "n1", method, bytes.Repeat([]byte{method}, size))
		return err
	}
	for _, method := range []byte{kept, abandoned} {
		ctx, leave := context.WithCancel(testContext(t))
		ended := make(chan error, 1)
		go func() { ended <- call(ctx, method) }()
		req := receive(t, "the request", held)
		leave()
		receive(t, "the end of the call", ended)
		for range 100 {
			testkit.Must(t, call(testContext(t), other))
		}
		if !bytes.Equal(req, bytes.Repeat([]byte{method}, size)) {
			t.Errorf("the request of method %d has changed to % x", method, req[:8])
		}
	}
}
