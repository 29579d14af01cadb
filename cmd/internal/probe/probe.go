package probe

import (
	"context"
	"crypto/tls"
	"io"
	"net"
	"strings"
)

// nodeProtocol is the name by which clients ask for a node in a TLS handshake. A node logs handshakes without it.
const nodeProtocol = "manykv-client/2"

// Service returns what answers at an address: "HTTP", "HTTPS" or "Redis". It returns "" for anything else, such as a node, and
// if ctx ends first.
func Service(ctx context.Context, addr string) string {
	for _, ask := range []func(net.Conn) string{ping, pingInTLS} {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
		if err != nil {
			return ""
		}
		stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
		service := ask(conn)
		stop()
		_ = conn.Close() // the answer is all that matters
		if service != "" {
			return service
		}
	}
	return ""
}

// ping sends a line that is a command to Redis, and a bad request to an HTTP server.
func ping(conn net.Conn) string {
	_, _ = io.WriteString(conn, "PING\r\n") // a server that refuses us may have answered and closed already
	var begins [5]byte
	if _, err := io.ReadFull(conn, begins[:]); err != nil {
		return ""
	}
	switch answer := string(begins[:]); {
	case answer == "HTTP/":
		return "HTTP"
	case answer == "+PONG", answer[0] == '-' && strings.Trim(answer[1:4], "ABCDEFGHIJKLMNOPQRSTUVWXYZ") == "": // such as -NOAUTH
		return "Redis"
	default:
		return ""
	}
}

func pingInTLS(conn net.Conn) string {
	secure := tls.Client(conn, &tls.Config{
		NextProtos:         []string{nodeProtocol, "http/1.1"},
		InsecureSkipVerify: true, // the answer only selects an error message
		VerifyConnection: func(state tls.ConnectionState) error {
			if state.NegotiatedProtocol == nodeProtocol {
				return conn.Close() // before the node misses our certificate
			}
			return nil
		},
	})
	if secure.Handshake() != nil {
		return ""
	}
	service := ping(secure)
	if service == "HTTP" {
		return "HTTPS"
	}
	return service
}
