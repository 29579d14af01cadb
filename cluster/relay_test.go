package cluster

import (
	"context"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/cluster/testcluster"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
	"github.com/manykv/manykv/transport"
	"github.com/manykv/manykv/transport/certs"
)

// tunnelled returns a client that reaches only node i, and the local addresses of its connections.
func (c *testCluster) tunnelled(name string, through bool, i int) (*client.Client, *sync.Map) {
	const entrance = "tunnel.invalid:7400"
	cfg, exit := c.ClientConfigAt(entrance), c.Nodes[i].Addr()
	cfg.CertFile, cfg.KeyFile = c.certificateOf(name)
	cfg.Through = through
	var local sync.Map
	cfg.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
		if addr != entrance {
			return nil, errors.New("no route to host")
		}
		conn, err := virtual.Dial(ctx, network, exit)
		if err == nil {
			local.Store(conn.LocalAddr().String(), true)
		}
		return conn, err
	}
	return c.Client(cfg), &local
}

func (c *testCluster) certificateOf(name string) (certFile, keyFile string) {
	base := filepath.Join(testcluster.Certs(c.Dir), name)
	return base + ".crt", base + ".key"
}

func TestRelayedCallsHaveTheCallersRights(t *testing.T) {
	testkit.Slow(t)
	virtual.Run(t, func(t *testing.T) {
		c, ctx := startUsers(t, "root", "ann"), t.Context()
		root, local := c.tunnelled("root", true, 3) // n4 never leads the meta group
		for _, u := range []client.NewUser{{Name: "root", Grants: may(kv.RoleAdmin, "*")}, {Name: "ann", Grants: may(kv.RoleWrite, "*")}} {
			testkit.Must(t, second(root.AddUser(ctx, u)))
		}
		c.awaitRecent(0, "user add", "ann")
		for _, a := range c.Nodes[0].RecentActions(ctx) {
			if _, own := local.Load(a.Address); a.Name == "user add" && (a.User != "root" || !own) {
				t.Errorf("the trail has %+v, want root and the client's address", a)
			}
		}
		for _, through := range []bool{true, false} {
			ann, _ := c.tunnelled("ann", through, 3)
			for name, call := range map[string]func() error{
				"users":              func() error { return second(ann.Users(ctx)) },
				"drain":              func() error { return ann.DrainNode(ctx, "n1") },
				"split":              func() error { return second(ann.SplitShard(ctx, 1)) },
				"hash":               func() error { return second(ann.HashAt(ctx, "n1", wire.HashAtRequest{})) },
				"check of a peer":    func() error { return second(ann.StartCheck(ctx, "n1")) },
				"check of the relay": func() error { return second(ann.StartCheck(ctx, "n4")) },
			} {
				if err := call(); !errors.Is(err, kv.ErrAccessDenied) || !strings.Contains(err.Error(), `"ann"`) {
					t.Errorf("%s, Through %v: got %v, want ann to be denied", name, through, err)
				}
			}
		}
	})
}

func TestWhatARelayRefuses(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c := startCluster(t, 3)
		c.Client(c.ClientConfig(0))
		relay := c.Nodes[0]
		expect := func(caller string, method byte, request []byte, want transport.Code) {
			t.Helper()
			cfg := transport.Config{CAFile: c.Configs[0].CAFile}
			cfg.CertFile, cfg.KeyFile = c.certificateOf(caller)
			trans, err := openTransport(cfg)
			testkit.Must(t, err)
			defer trans.Close()
			_, _, err = trans.CallAddr(t.Context(), relay.Addr(), method, request)
			if remote, ok := errors.AsType[*transport.RemoteError](err); !ok || remote.Code != want {
				t.Errorf("%q from %s: got %v, want code %d", request, caller, err, want)
			}
		}
		status := wire.RelayRequest{Node: "n2", Method: wire.MethodStatus}
		for _, caller := range []string{"client", "n3"} { // a program with a node's certificate is a client, too
			for _, node := range []sharding.NodeID{"n9", sharding.NodeID(c.Nodes[1].Addr())} {
				expect(caller, wire.MethodRelay, wire.RelayRequest{Node: node, Method: wire.MethodStatus}.Append(nil), wire.CodeRelayDeclined)
			}
			for _, method := range []byte{wire.MethodRelay, peer.MethodRelayed, peer.MethodHello} {
				expect(caller, wire.MethodRelay, wire.RelayRequest{Node: "n2", Method: method, Request: status.Append(nil)}.Append(nil), transport.CodeMalformed)
			}
			expect(caller, peer.MethodRelayed, peer.RelayedCall{Caller: relay.trans.Self(), Call: status}.Append(nil), transport.CodeDenied)
		}
		relay.relays.Add(maxRelays)
		expect("client", wire.MethodRelay, status.Append(nil), wire.CodeRelayDeclined)
		if left := relay.relays.Add(-maxRelays); left != 0 {
			t.Errorf("%d calls still count as being relayed", left)
		}

		c.Halt(1)
		testkit.Await(t, "n1 loses its connection", func() bool { return relay.trans.CarrierTo("n2") == "" })
		expect("client", wire.MethodRelay, status.Append(nil), wire.CodeRelayNotSent)

		// The stand-in for n2 never answers a check, and otherwise behaves like an older node.
		ctx, giveUp := context.WithCancel(t.Context())
		defer giveUp()
		cfg := transport.Config{Listen: c.Configs[1].Listen, CAFile: c.Configs[1].CAFile, Accept: true}
		cfg.CertFile, cfg.KeyFile = c.certificateOf("n2")
		cfg.Handle = func(served context.Context, _ certs.Identity, method byte, request []byte) ([]byte, error) {
			if r, _ := peer.DecodeRelayedCall(request); r.Call.Method == wire.MethodCheck {
				giveUp()
				<-served.Done()
			}
			return []byte("{}"), nil
		}
		stub, err := openTransport(cfg)
		testkit.Must(t, err)
		defer stub.Close()
		testkit.Eventually(t, func() string {
			if answer, err := relay.serveRelay(ctx, relay.trans.Self(), status.Append(nil)); string(answer) != "{}" {
				return fmt.Sprintf("the status of n2: got %q, %v", answer, err)
			}
			return ""
		})
		_, err = relay.serveRelay(ctx, relay.trans.Self(), wire.RelayRequest{Node: "n2", Method: wire.MethodCheck}.Append(nil))
		if remote, ok := errors.AsType[*transport.RemoteError](err); !ok || remote.Code != wire.CodeRelayLost {
			t.Errorf("a call without an answer: got %v, want an unknown outcome", err)
		}
	})
}
