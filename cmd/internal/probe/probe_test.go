package probe

import (
	"context"
	"crypto/tls"
	"io"
	"net"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/testkit"
)

// answers returns the address of a server that sends a text to each client.
func answers(t *testing.T, secure *tls.Config, text string) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	if secure != nil {
		l = tls.NewListener(l, secure)
	}
	go func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			_, _ = io.WriteString(conn, text)
			_, _ = io.Copy(io.Discard, conn)
			_ = conn.Close()
		}
	}()
	return l.Addr().String()
}

func TestServicesAreRecognized(t *testing.T) {
	plain, secure := httptest.NewServer(nil), httptest.NewTLSServer(nil)
	defer plain.Close()
	defer secure.Close()
	certs := secure.TLS.Certificates
	for _, c := range []struct{ name, addr, want string }{
		{"HTTP", plain.Listener.Addr().String(), "HTTP"},
		{"HTTPS", secure.Listener.Addr().String(), "HTTPS"},
		{"Redis", answers(t, nil, "+PONG\r\n"), "Redis"},
		{"Redis with users", answers(t, nil, "-NOAUTH Authentication required.\r\n"), "Redis"},
		{"Redis with TLS", answers(t, &tls.Config{Certificates: certs}, "+PONG\r\n"), "Redis"},
		{"SSH", answers(t, nil, "SSH-2.0-other\r\n"), ""},
		{"a node, which is not asked", answers(t, &tls.Config{Certificates: certs, NextProtos: []string{nodeProtocol}}, "+PONG\r\n"), ""},
	} {
		ctx, cancel := context.WithTimeout(t.Context(), testkit.Limit)
		if got := Service(ctx, c.addr); got != c.want {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
		cancel()
	}
}

func TestASilentServerIsGivenUp(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
	defer cancel()
	if got := Service(ctx, answers(t, nil, "")); got != "" {
		t.Errorf("got %q, want nothing", got)
	}
}
