package virtual

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/memnet"
)

const (
	// maxScriptTime ends a script that waits forever.
	maxScriptTime = 30 * time.Minute
	// lingerTime lets goroutines end that wait for a timeout, such as memberlist's probes. Any others fail the test.
	lingerTime = time.Minute
)

// link is like a data centre's. With less latency, callers in a loop would do more work while a test waits for a timer.
var link = memnet.Link{Latency: time.Millisecond, Bandwidth: 1 << 30}

// network is nil unless this process runs a script of Run.
var network *memnet.Process

// Run runs a script in virtual time, in parallel with other tests. It must be the last call of its test or subtest.
func Run(t *testing.T, script func(t *testing.T)) {
	t.Helper()
	t.Parallel()
	InChild(t, maxScriptTime, func(t *testing.T) {
		network = memnet.New(link).NewProcess(netip.MustParseAddr("127.0.0.1"))
		transport := &http.Transport{DialContext: Dial}
		http.DefaultTransport = transport
		t.Cleanup(func() {
			transport.CloseIdleConnections()
			time.Sleep(lingerTime)
		})
		script(t)
	})
}

// Network returns the network of the current script, or nil in real time.
func Network() *memnet.Process { return network }

// Listen listens at a free port of 127.0.0.1. In real time, it opens a real socket.
func Listen(t testing.TB) net.Listener {
	t.Helper()
	const anyPort = "127.0.0.1:0"
	listen := func(address string) (net.Listener, error) { return net.Listen("tcp", address) }
	if network != nil {
		listen = network.Listen
	}
	l, err := listen(anyPort)
	testkit.Must(t, err)
	return l
}

// Dial opens a connection. In real time, it opens a real socket.
func Dial(ctx context.Context, kind, address string) (net.Conn, error) {
	if network == nil {
		return new(net.Dialer).DialContext(ctx, kind, address)
	}
	return network.Dial(ctx, kind, address)
}

// NewServer is httptest.NewUnstartedServer with a listener from Listen.
func NewServer(t testing.TB, handler http.Handler) *httptest.Server {
	t.Helper()
	return &httptest.Server{Listener: Listen(t), Config: &http.Server{Handler: handler}}
}
