package web

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/wasi"
)

// steppedGuests are a component and a CGI program that open an identifier at each step.
var steppedGuests = []string{"steps", "cgisteps"}

// steppedSite serves one of steppedGuests, and holds it at each step until the test lets it continue.
type steppedSite struct {
	*site
	steps chan step
}

type step struct {
	name   string
	resume func()
}

func openStepped(t *testing.T, guest string, edit func(c *Config)) *steppedSite {
	t.Helper()
	binary, err := os.ReadFile("testdata/" + guest + ".wasm")
	testkit.Must(t, err)
	s := &steppedSite{steps: make(chan step, 100)}
	s.site = openGuest(t, binary, func(c *Config) {
		c.Timeout = 2 * long
		c.Background = true
		c.Open = func(ctx context.Context, name string) (wasi.Grant, error) {
			held, resume := context.WithCancel(t.Context())
			defer resume()
			s.steps <- step{name, resume}
			select {
			case <-held.Done():
			case <-ctx.Done():
			}
			return wasi.Grant{}, nil
		}
		if edit != nil {
			edit(c)
		}
	})
	return s
}

// reaches waits for a guest's next step, and returns the function that lets it continue.
func (s *steppedSite) reaches(name string) (resume func()) {
	s.t.Helper()
	select {
	case got := <-s.steps:
		if got.name != name {
			s.t.Fatalf("the guest is at %q, want %q\n%s", got.name, name, s.logged())
		}
		return got.resume
	case <-time.After(long):
		s.t.Fatalf("no guest has reached %q\n%s", name, s.logged())
		return nil
	}
}

// connection is a client's connection.
type connection struct {
	t *testing.T
	net.Conn
	r *bufio.Reader
}

func (s *site) connect() *connection {
	s.t.Helper()
	c, err := (&net.Dialer{}).DialContext(s.t.Context(), "tcp", s.server.Listener.Addr().String())
	testkit.Must(s.t, err)
	s.t.Cleanup(func() { _ = c.Close() }) // the test may have closed it
	testkit.Must(s.t, c.SetDeadline(time.Now().Add(long)))
	return &connection{s.t, c, bufio.NewReader(c)}
}

func (c *connection) send(method, path, body string) {
	c.t.Helper()
	_, err := fmt.Fprintf(c, "%s %s HTTP/1.1\r\nHost: h\r\nContent-Length: %d\r\n\r\n%s", method, path, len(body), body)
	testkit.Must(c.t, err)
}

func (c *connection) receives(method, want string) {
	c.t.Helper()
	resp, err := http.ReadResponse(c.r, &http.Request{Method: method})
	testkit.Must(c.t, err)
	body, err := io.ReadAll(resp.Body)
	testkit.Must(c.t, errors.Join(err, resp.Body.Close()))
	if resp.StatusCode != http.StatusOK || string(body) != want {
		c.t.Fatalf("got %d and %q, want 200 and %q", resp.StatusCode, body, want)
	}
}

// A guest whose client has gone is not stopped. Its writes fail, and it continues with its next step.
func TestGuestOutlivesItsClient(t *testing.T) {
	for _, guest := range steppedGuests {
		t.Run(guest, func(t *testing.T) {
			s := openStepped(t, guest, nil)
			c := s.connect()
			c.send("POST", "/stream", "x")
			resume := s.reaches("before")
			testkit.Must(t, c.Close())
			resume()
			s.reaches("after")
		})
	}
}

// The end of the request's context, which is how net/http reports a disconnect, does not reach the guest's calls.
func TestGuestContextIgnoresDisconnects(t *testing.T) {
	for _, guest := range steppedGuests {
		ctx, disconnect := context.WithCancel(t.Context())
		var causes []error
		s := openStepped(t, guest, func(c *Config) {
			c.Open = func(ctx context.Context, _ string) (wasi.Grant, error) {
				disconnect()
				causes = append(causes, context.Cause(ctx))
				return wasi.Grant{}, nil
			}
		})
		s.handler.ServeHTTP(httptest.NewRecorder(), httptest.NewRequestWithContext(ctx, http.MethodGet, "/finish", nil))
		testkit.Must(t, s.handler.Close(t.Context()))
		disconnect()
		if len(causes) != 2 || errors.Join(causes...) != nil {
			t.Errorf("%s: the contexts of its calls ended with %v, want two calls and no end", guest, causes)
		}
	}
}

// A connection serves its next request while the previous guest still works.
func TestFinishedResponseFreesTheConnection(t *testing.T) {
	for _, c := range []struct{ guest, method, path, body, want string }{
		{"steps", "GET", "/finish", "", "answer"},
		{"steps", "POST", "/finish", "read after the response", "answer"},
		{"steps", "HEAD", "/open", "", ""},
		{"cgisteps", "GET", "/", "", "answer"},
	} {
		t.Run(c.guest+" "+c.method, func(t *testing.T) {
			s := openStepped(t, c.guest, nil)
			conn := s.connect()
			var held []func()
			for range 2 {
				conn.send(c.method, c.path, c.body)
				s.reaches("before")()
				conn.receives(c.method, c.want)
				held = append(held, s.reaches("after"))
			}
			for _, resume := range held {
				resume()
				if c.body != "" {
					s.reaches(c.body)()
				}
			}
			s.holds(0)
		})
	}
}

// Released programs rely on this when they close their host or store after http.Server.Shutdown.
func TestServeHTTPWaitsForItsGuestByDefault(t *testing.T) {
	s := openStepped(t, "steps", func(c *Config) { c.Background = false })
	returned := make(chan struct{})
	go func() {
		defer close(returned)
		s.handler.ServeHTTP(httptest.NewRecorder(), httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/finish", nil))
	}()
	s.reaches("before")()
	resume := s.reaches("after")
	select {
	case <-returned:
		t.Error("ServeHTTP has returned while its guest runs")
	case <-time.After(50 * time.Millisecond):
	}
	resume()
	<-returned
}

func TestAResponseDoesNotWaitForABodyThatWasNeverRequested(t *testing.T) {
	s := openStepped(t, "steps", nil)
	conn := s.connect()
	_, err := io.WriteString(conn, "POST /finish HTTP/1.1\r\nHost: h\r\nContent-Length: 5\r\nExpect: 100-continue\r\n\r\n")
	testkit.Must(t, err)
	s.reaches("before")()
	conn.receives("POST", "answer")
	s.reaches("after")()
}

// A response is finished once its client has all that its Content-Length announced.
func TestContentLengthFinishesAResponse(t *testing.T) {
	w := httptest.NewRecorder()
	g := newGuestWriter(w, httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/", nil))
	g.Header().Set("Content-Length", "2")
	g.WriteHeader(http.StatusOK)
	for _, want := range []bool{false, true} {
		_, err := g.Write([]byte("x"))
		testkit.Must(t, errors.Join(err, g.FlushError()))
		if g.isFinished() != want {
			t.Errorf("after %q: finished is %v, want %v", w.Body, !want, want)
		}
	}
	g.Header().Set("Late", "1")
	if _, err := g.Write([]byte("x")); err == nil || w.Body.Len() != 2 || w.Header().Get("Late") != "" {
		t.Errorf("a finished response was changed: %q, %v, %v", w.Body, w.Header(), err)
	}
}

// If a body that the guest has not read does not fit the memory for bodies, it stays in the connection.
func TestKeptBodiesAreBounded(t *testing.T) {
	s := openStepped(t, "steps", func(c *Config) { c.BodyBytes, c.AllBodyBytes = 10, 10 })
	var held []func()
	for range 2 {
		s.connect().send("POST", "/finish", "a body")
		s.reaches("before")()
		held = append(held, s.reaches("after"))
		s.holds(len("a body"))
	}
	s.logs("setting=AllBodyBytes")
	for _, resume := range held {
		resume()
		s.reaches("a body")()
	}
	s.holds(0)
}

// logs waits until the log contains a text.
func (s *site) logs(text string) {
	s.t.Helper()
	testkit.Eventually(s.t, func() string {
		if log := s.logged(); !strings.Contains(log, text) {
			return fmt.Sprintf("the log lacks %q:\n%s", text, log)
		}
		return ""
	})
}

// A guest without a connection still counts towards Concurrent, and Close waits for it.
func TestGuestWithoutAConnectionHoldsItsSlot(t *testing.T) {
	for _, guest := range steppedGuests {
		t.Run(guest, func(t *testing.T) {
			s := openStepped(t, guest, func(c *Config) { c.Concurrent, c.QueueWait = 1, time.Millisecond })
			c := s.connect()
			c.send("GET", "/finish", "")
			s.reaches("before")()
			c.receives("GET", "answer")
			testkit.Must(t, c.Close())
			resume := s.reaches("after")
			if resp, _, err := s.ask("GET", "/finish", ""); err != nil || resp.StatusCode != http.StatusServiceUnavailable {
				t.Errorf("a second guest: %+v, %v", resp, err)
			}
			closed := make(chan error, 1)
			go func() { closed <- s.handler.Close(t.Context()) }()
			testkit.Await(t, "Close has begun", s.handler.isClosed)
			if resp, _, err := s.ask("GET", "/finish", ""); err != nil || resp.StatusCode != http.StatusServiceUnavailable || len(closed) > 0 {
				t.Errorf("during Close: %+v, %v; Close has returned: %v", resp, err, len(closed) > 0)
			}
			resume()
			testkit.Must(t, <-closed)
			if strings.Contains(s.logged(), "guest failed") {
				t.Errorf("the guest did not finish:\n%s", s.logged())
			}
		})
	}
}

// The time limit still applies after the response.
func TestGuestWithoutAConnectionIsStoppedInTime(t *testing.T) {
	t.Parallel()
	for _, guest := range steppedGuests {
		s := openStepped(t, guest, func(c *Config) {
			c.Timeout = 200 * time.Millisecond
			c.Open = func(ctx context.Context, name string) (wasi.Grant, error) {
				if name == "after" {
					<-ctx.Done()
				}
				return wasi.Grant{}, nil
			}
		})
		s.connect().send("GET", "/finish", "")
		s.logs(`limit="200ms for a request" setting=Timeout`)
		testkit.Await(t, "the slot is released", func() bool { return len(s.handler.slots) == 0 })
	}
}

// Close stops the guests when its context ends.
func TestCloseStopsGuestsAtLast(t *testing.T) {
	s := openStepped(t, "steps", nil)
	h, err := New(s.handler.cfg) // the site's own handler must close without an error
	testkit.Must(t, err)
	go h.ServeHTTP(httptest.NewRecorder(), httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/finish", nil))
	s.reaches("before")()
	s.reaches("after")
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := h.Close(ctx); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v, want the context's error", err)
	}
	s.logs("the guest was stopped")
}
