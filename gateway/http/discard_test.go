package httpapi_test

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
)

// dial opens a connection on which a test writes requests itself.
func (s *site) dial() (net.Conn, *bufio.Reader) {
	c, err := virtual.Dial(s.t.Context(), "tcp", strings.TrimPrefix(s.url, "http://"))
	testkit.Must(s.t, err)
	s.t.Cleanup(func() { _ = c.Close() })
	testkit.Must(s.t, c.SetDeadline(time.Now().Add(startTime)))
	return c, bufio.NewReader(c)
}

func readResponse(t *testing.T, in *bufio.Reader, status int) *http.Response {
	t.Helper()
	r, err := http.ReadResponse(in, nil)
	testkit.Must(t, err)
	body, err := io.ReadAll(r.Body)
	if err != nil || r.StatusCode != status {
		t.Fatalf("got %s %s, %v, want %d", r.Status, body, err, status)
	}
	return r
}

// fakeIntake refuses everything while it is busy.
type fakeIntake struct{ busy atomic.Bool }

func (f *fakeIntake) Admit(context.Context, int64) error {
	if f.busy.Load() {
		return kv.ErrBusy
	}
	return nil
}

func (*fakeIntake) Track(int64) func() { return func() {} }

// The client sends a whole request before it reads, as Python's does.
func TestTheRefusalOfALargeRequestArrives(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		cfg, node := apiOf(t), new(fakeIntake)
		cfg.Intake = node
		s, b := serve(t, cfg), newBucket(t)
		body := strings.Repeat("x", 24<<20) // more than the kernel buffers
		c, in := s.dial()
		send := func(request, header string, status int) *http.Response {
			t.Helper()
			_, err := fmt.Fprintf(c, "%s HTTP/1.1\r\nHost: localhost\r\n%sContent-Length: %d\r\n\r\n%s", request, header, len(body), body)
			testkit.Must(t, err)
			return readResponse(t, in, status)
		}
		send("PUT "+b+"/keys/k", "", 413)
		send("POST "+b+":set-many", "Idempotency-Key: 1\r\n", 413)
		send("POST "+b+":misspelt", "", 404)
		node.busy.Store(true)
		if r := send("POST "+b+":set-many", "Connection: close\r\n", 503); r.Header.Get("Retry-After") == "" {
			t.Error("no Retry-After with status 503")
		}
	})
}

func TestARefusalDoesNotWaitForTheBody(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s, b := withBucket(t)
		c, in := s.dial()
		_, err := fmt.Fprintf(c, "PUT %s/keys/k HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n", b, 1<<40)
		testkit.Must(t, err)
		if r := readResponse(t, in, 413); !r.Close {
			t.Error("the response does not announce that the connection closes")
		}
		sent, err := io.Copy(c, io.LimitReader(zeros{}, 1<<30))
		if err == nil || sent < 256<<20 {
			t.Errorf("the server took %d bytes, then %v; want it to close the connection after 256 MiB", sent, err)
		}
	})
}

type zeros struct{}

func (zeros) Read(p []byte) (int, error) {
	clear(p)
	return len(p), nil
}

func TestTheRestOfABrokenBodyIsNoRequest(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s, b := withBucket(t)
		c, in := s.dial()
		_, err := fmt.Fprintf(c, "POST %s:misspelt HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked\r\n\r\nno size\r\n"+
			"GET %[1]s HTTP/1.1\r\nHost: localhost\r\n\r\n", b)
		testkit.Must(t, err)
		readResponse(t, in, 404)
		if r, err := http.ReadResponse(in, nil); err == nil {
			t.Errorf("got a second response: %s", r.Status)
		}
	})
}
