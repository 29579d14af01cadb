package transport

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"syscall"
	"testing"

	"github.com/manykv/manykv/transport/certs"
)

func TestDescribe(t *testing.T) {
	afterAttempt := func(failure error) error {
		return notSent("node n3", (&link{failure: failure}).withLastFailure(context.DeadlineExceeded))
	}
	dial := func(err error) error { return afterAttempt(&net.OpError{Op: "dial", Net: "tcp", Err: err}) }
	for _, c := range []struct {
		err  error
		want string
	}{
		{dial(syscall.ECONNREFUSED), "nothing is listening at its address"},
		{dial(syscall.EHOSTUNREACH), "its host is down, or there is no route to it"},
		{dial(syscall.ENETUNREACH), "there is no route to its network"},
		{dial(&net.DNSError{Name: "n3.test", Err: "no such host"}), "its host name does not resolve"},
		{dial(&net.DNSError{Name: "n3.test", Err: "read udp: connection refused"}), "the name server does not answer"},
		{afterAttempt(errSlowPeer), "its host accepts connections, but the process does not respond"},
		{afterAttempt(errNoResponse), "it does not respond in time"},
		{lost("node n3", context.DeadlineExceeded), "it does not respond in time"},
		{lost("node n3", io.EOF), "it closed the connection"},
		{lost("node n3", errors.New("stream 7 canceled")), "the connection to it was lost"},
		{notSent("node n3", errAbsent), "there is no connection to it"},
		{notSent("node n3", identityError(&certs.VerifyError{Err: errors.New("its certificate has expired")}, nil)), "the TLS handshake failed: its certificate has expired"},
		{fmt.Errorf("relayed as text: %s", dial(syscall.ECONNREFUSED).Error()), "nothing is listening at its address"},
		{errors.New("access denied"), ""},
	} {
		if got, ok := Describe(c.err); got != c.want || ok != (c.want != "") {
			t.Errorf("%v:\ngot %q, %v, want %q", c.err, got, ok, c.want)
		}
	}
}
