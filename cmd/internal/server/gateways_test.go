package server

import (
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/manykv/manykv/cluster"
	"github.com/manykv/manykv/cluster/testcluster"
	"github.com/manykv/manykv/internal/testkit/virtual"
)

// The node has a collector with the same name as the gateway's.
func TestTheGatewayCountsRefusedTransactions(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		node := testcluster.StartSingle(t, cluster.Open, nil).Nodes[0]
		refused := newGatewayCounter("manykv_redis_refused_transactions_total")
		refused.Add(3)
		page := httptest.NewRecorder()
		monitorMux(node, node.Ready, false, refused).ServeHTTP(page, httptest.NewRequest(http.MethodGet, "/metrics", nil))
		if want := "\nmanykv_redis_refused_transactions_total 3\n"; !strings.Contains(page.Body.String(), want) {
			t.Errorf("got status %d and\n%s\nwant %q", page.Code, page.Body, want)
		}
	})
}

// TestOtherMachinesNeedUsers: without users, only clients on this machine are served.
func TestOtherMachinesNeedUsers(t *testing.T) {
	synctest.Test(t, otherMachinesNeedUsers) // the refusal has a write deadline
}

func otherMachinesNeedUsers(t *testing.T) {
	users := false
	arriving := make(listener, 1)
	g := &protectedListener{Listener: arriving, users: func() bool { return users }, starting: func() bool { return false }, logger: slog.New(slog.DiscardHandler)}
	come := func(from string) (got []byte, served bool) {
		here, there := net.Pipe()
		arriving <- &placed{here, addrOf(t, from)}
		accepted := make(chan net.Conn, 1)
		go func() {
			c, err := g.Accept()
			if err == nil {
				accepted <- c
			}
		}()
		answer := make(chan []byte, 1)
		go func() {
			b, _ := io.ReadAll(there)
			answer <- b
		}()
		select {
		case c := <-accepted:
			_ = c.Close()
			return <-answer, true
		case got := <-answer:
			arriving <- nil // ends Accept
			return got, false
		}
	}
	for _, c := range []struct {
		from   string
		users  bool
		served bool
	}{
		{"127.0.0.1:9", false, true},
		{"[::1]:9", false, true},
		{"127.0.0.6:9", false, false}, // a sidecar
		{"10.0.0.2:9", false, false},
		{"10.0.0.2:9", true, true},
	} {
		users = c.users
		answer, served := come(c.from)
		if served != c.served || !served && !strings.HasPrefix(string(answer), "-DENIED without users, only clients on this machine are served") {
			t.Errorf("from %s, users: %v: served %v, answer %q", c.from, c.users, served, answer)
		}
	}
}

// listener accepts what is sent to it; nil is the end.
type listener chan net.Conn

func (l listener) Accept() (net.Conn, error) {
	if c := <-l; c != nil {
		return c, nil
	}
	return nil, net.ErrClosed
}

func (listener) Close() error   { return nil }
func (listener) Addr() net.Addr { return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 6379} }

// placed is a connection from an address.
type placed struct {
	net.Conn
	from net.Addr
}

func (p *placed) RemoteAddr() net.Addr { return p.from }

func addrOf(t *testing.T, text string) net.Addr {
	addr, err := net.ResolveTCPAddr("tcp", text)
	if err != nil {
		t.Fatal(err)
	}
	return addr
}
