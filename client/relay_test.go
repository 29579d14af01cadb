package client_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/transport"
)

// behind returns a client that reaches only one node, at an address that no node advertises.
func (w *fakeCluster) behind(n *node, through bool) *client.Client {
	const entrance = "tunnel.invalid:7400"
	cfg := w.config(entrance)
	cfg.Through = through
	cfg.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
		if addr != entrance {
			return nil, errors.New("no route to host")
		}
		return new(net.Dialer).DialContext(ctx, network, n.addr)
	}
	return w.open(cfg)
}

func TestARelayedChangeIsRepeatedOnlyIfItWasNotSent(t *testing.T) {
	for name, c := range map[string]struct {
		method byte // the first call of this method fails
		code   transport.Code
		want   error
		sent   int64
	}{
		"not sent":   {wire.MethodNodes, wire.CodeRelayNotSent, nil, 2},
		"declined":   {wire.MethodNodes, wire.CodeRelayDeclined, nil, 2},
		"lost":       {wire.MethodNodes, wire.CodeRelayLost, kv.ErrUnknown, 1},
		"lost probe": {wire.MethodStatus, wire.CodeRelayLost, nil, 1},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			bothWays(t, func(t *testing.T, through bool) {
				w := newFakeCluster(t, "test")
				n := w.node("n1")
				w.form(n)
				var failed atomic.Bool
				var sent atomic.Int64
				n.relay.Store(new(func(r wire.RelayRequest) ([]byte, error) {
					if r.Method == wire.MethodNodes {
						sent.Add(1)
					}
					if r.Method == c.method && !failed.Swap(true) {
						return nil, &transport.RemoteError{Code: c.code}
					}
					return wire.NodeAnswer{}.Append(nil), nil
				}))
				err := w.behind(n, through).RemoveNode(t.Context(), "n2")
				if !errors.Is(err, c.want) || sent.Load() != c.sent || !failed.Load() {
					t.Errorf("got %v after %d requests, want %v after %d", err, sent.Load(), c.want, c.sent)
				}
			})
		})
	}
}

func TestStatusBehindANodeThatCannotRelay(t *testing.T) {
	t.Parallel()
	bothWays(t, func(t *testing.T, through bool) {
		w := newFakeCluster(t, "test")
		n := w.node("n1")
		w.form(n, w.node("n2"))
		n.relay.Store(new(func(r wire.RelayRequest) ([]byte, error) {
			if r.Node == "n1" {
				return []byte("{}"), nil
			}
			return nil, &transport.RemoteError{Code: wire.CodeRelayDeclined, Message: "no room to relay"}
		}))
		c := w.behind(n, through)
		testkit.Eventually(t, func() string {
			all, err := c.Status(t.Context())
			testkit.Must(t, err)
			if !all[0].Relayed || !all[1].Unknown || !strings.Contains(all[1].Err.Error(), "no room to relay") {
				return fmt.Sprintf("got %+v, want n1's status, and n2 to be unknown", all)
			}
			return ""
		})
	})
}
