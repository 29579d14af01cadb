package web

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/wasi"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var cacheDir = flag.String("cache", "", "directory for compiled code")

// long is far more than anything here takes: reaching it is a failure.
const long = testkit.Limit

// site is a server with the guest in testdata.
type site struct {
	t       *testing.T
	handler *Handler
	server  *httptest.Server
	client  *http.Client

	mu  sync.Mutex
	log bytes.Buffer // guarded by mu
}

// Write appends to the log.
func (s *site) Write(b []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.log.Write(b)
}

func (s *site) logged() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.log.String()
}

func open(t *testing.T, edit func(c *Config)) *site {
	t.Helper()
	binary, err := os.ReadFile("testdata/application.wasm")
	testkit.Must(t, err)
	return openGuest(t, binary, edit)
}

func openGuest(t *testing.T, binary []byte, edit func(c *Config)) *site {
	t.Helper()
	host, err := wasi.Open(t.Context(), wasi.Config{CacheDir: *cacheDir})
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, host.Close(context.Background())) })
	guest, err := host.Compile(t.Context(), binary)
	testkit.Must(t, err)
	s := &site{t: t}
	cfg := Config{Guest: guest, Logger: slog.New(slog.NewTextHandler(s, nil))}
	if edit != nil {
		edit(&cfg)
	}
	h, err := New(cfg)
	testkit.Must(t, err)
	s.handler = h
	s.server = httptest.NewServer(h)
	s.server.Config.ErrorLog = slog.NewLogLogger(cfg.Logger.Handler(), slog.LevelDebug)
	s.client = s.server.Client()
	s.client.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	t.Cleanup(func() {
		s.server.Close()
		testkit.Must(t, h.Close(context.Background()))
	})
	return s
}

// ask sends a request and returns the response with its body.
func (s *site) ask(method, path, body string, header ...string) (*http.Response, string, error) {
	s.t.Helper()
	req, err := http.NewRequestWithContext(s.t.Context(), method, s.server.URL+path, strings.NewReader(body))
	testkit.Must(s.t, err)
	for i := 0; i < len(header); i += 2 {
		req.Header.Set(header[i], header[i+1])
	}
	resp, err := s.client.Do(req)
	if err != nil {
		return nil, "", err
	}
	b, err := io.ReadAll(resp.Body)
	testkit.Must(s.t, resp.Body.Close())
	return resp, string(b), err
}

func TestRequestsAndResponses(t *testing.T) {
	s := open(t, nil)
	for _, c := range []struct {
		method, path, body string
		status             int
		want               string // in the body
	}{
		{"GET", "/echo?a=1&b=2", "", 200, "GET a=1&b=2 hello  \n"},
		{"POST", "/echo", "the body", 200, "POST  hello 8 \nthe body"},
		{"HEAD", "/echo", "", 200, ""},
		{"GET", "/nowhere", "", 404, "no such page"},
		{"GET", "/moved", "", 302, ""},
		{"GET", "/hop", "", 200, "ok"},
		{"GET", "/wrong", "", 502, "Bad Gateway"},
		{"GET", "/silent", "", 502, "Bad Gateway"},
		{"GET", "/headless", "", 502, "Bad Gateway"},
		{"GET", "/endless", "", 502, "Bad Gateway"},
		{"GET", "/trap", "", 502, "Bad Gateway"},
		{"GET", "/exit", "", 502, "Bad Gateway"},
		{"GET", "/a%00b", "", 400, "NUL"},
	} {
		resp, body, err := s.ask(c.method, c.path, c.body, "X-Test", "hello", "X_Test", "evil", "Proxy", "http://evil.example")
		if err != nil || resp.StatusCode != c.status || !strings.Contains(body, c.want) || strings.Contains(body, "evil") {
			t.Errorf("%s %s: %v, %+v, %q; want %d and %q", c.method, c.path, err, resp, body, c.status, c.want)
		}
	}
	if resp, body, err := s.ask("GET", "/large", ""); err != nil || len(body) != 1<<20 || resp.Header.Get("Content-Type") != "text/plain" {
		t.Errorf("/large: %d bytes, %v, %v", len(body), resp.Header, err)
	}
	if resp, _, _ := s.ask("GET", "/hop", ""); resp.Header.Get("X-Kept") != "yes" || resp.Header.Get("Connection") != "" {
		t.Errorf("/hop: %v", resp.Header)
	}
	if resp, _, _ := s.ask("GET", "/moved", ""); resp.Header.Get("Location") != "/elsewhere" {
		t.Errorf("/moved: %v", resp.Header)
	}
	for _, want := range []string{"no luck", "exited with code 3", "guest failed"} {
		if !strings.Contains(s.logged(), want) {
			t.Errorf("the log lacks %q:\n%s", want, s.logged())
		}
	}
}

// A partial body is never mistaken for a complete one.
func TestHalfAResponse(t *testing.T) {
	s := open(t, nil)
	if resp, body, err := s.ask("GET", "/half", ""); err == nil {
		t.Errorf("got %d and %q without an error", resp.StatusCode, body)
	}
}

func TestRequestsAreBounded(t *testing.T) {
	t.Parallel()
	s := open(t, func(c *Config) { c.BodyBytes = 100 })
	if resp, _, err := s.ask("POST", "/echo", strings.Repeat("x", 101)); err != nil || resp.StatusCode != http.StatusRequestEntityTooLarge {
		t.Errorf("a large body: %+v, %v", resp, err)
	}
	s.logs(`limit="100 B for the body of a request" setting=BodyBytes`)
	if resp, _, err := s.ask("POST", "/echo", strings.Repeat("x", 100)); err != nil || resp.StatusCode != http.StatusOK {
		t.Errorf("a body that just fits: %+v, %v", resp, err)
	}
	s = open(t, func(c *Config) { c.Timeout = 300 * time.Millisecond })
	if resp, _, err := s.ask("GET", "/loop", ""); err != nil || resp.StatusCode != http.StatusGatewayTimeout {
		t.Errorf("a guest that does not end: %+v, %v", resp, err)
	}
}

// begin sends the first bytes of a request, and omits the rest of the 100 bytes in its body.
func (s *site) begin(body string) net.Conn {
	s.t.Helper()
	c, err := (&net.Dialer{}).DialContext(s.t.Context(), "tcp", s.server.Listener.Addr().String())
	testkit.Must(s.t, err)
	s.t.Cleanup(func() { testkit.Must(s.t, c.Close()) })
	_, err = fmt.Fprintf(c, "POST /echo HTTP/1.1\r\nHost: h\r\nContent-Length: 100\r\n\r\n%s", body)
	testkit.Must(s.t, err)
	s.holds(len(body))
	return c
}

// holds waits until the bodies of all requests have n bytes.
func (s *site) holds(n int) {
	s.t.Helper()
	testkit.Eventually(s.t, func() string {
		if got := s.handler.bodies.Load(); got != int64(n) {
			return fmt.Sprintf("%d bytes of bodies are counted, want %d", got, n)
		}
		return ""
	})
}

// A client that sends its body slowly does not block guests and only uses memory for the body.
func TestSlowBodies(t *testing.T) {
	s := open(t, func(c *Config) {
		c.Concurrent = 1
		c.QueueWait = time.Millisecond
		c.BodyBytes = 100
		c.AllBodyBytes = 100
		c.Timeout = long
	})
	slow := s.begin(strings.Repeat("x", 60))
	if resp, _, err := s.ask("GET", "/echo", ""); err != nil || resp.StatusCode != http.StatusOK {
		t.Errorf("beside a slow client: %+v, %v", resp, err)
	}
	if resp, _, err := s.ask("POST", "/echo", strings.Repeat("x", 50)); err != nil || resp.StatusCode != http.StatusServiceUnavailable {
		t.Errorf("more bodies than there may be: %+v, %v", resp, err)
	}
	s.logs("setting=AllBodyBytes")
	if resp, _, err := s.ask("POST", "/echo", strings.Repeat("x", 40)); err != nil || resp.StatusCode != http.StatusOK {
		t.Errorf("a body that fits beside it: %+v, %v", resp, err)
	}
	_, err := io.WriteString(slow, strings.Repeat("x", 40))
	testkit.Must(t, err)
	if got := received(t, slow); got != http.StatusOK {
		t.Errorf("the slow client got %d", got)
	}
	s.holds(0)
}

// A client that does not send its body in time gets an error.
func TestLateBody(t *testing.T) {
	t.Parallel()
	s := open(t, func(c *Config) { c.Timeout = 300 * time.Millisecond })
	if got := received(t, s.begin("")); got != http.StatusRequestTimeout {
		t.Errorf("got %d", got)
	}
	s.logs("setting=Timeout")
	s.holds(0)
}

func received(t *testing.T, c net.Conn) (status int) {
	t.Helper()
	resp, err := http.ReadResponse(bufio.NewReader(c), nil)
	testkit.Must(t, err)
	testkit.Must(t, resp.Body.Close())
	return resp.StatusCode
}

func TestHeadersAreBounded(t *testing.T) {
	s := open(t, nil)
	var headers []string
	for i := range maxHeaders {
		headers = append(headers, fmt.Sprintf("X-%d", i), "v")
	}
	if resp, _, err := s.ask("GET", "/echo", "", headers...); err != nil || resp.StatusCode != http.StatusRequestHeaderFieldsTooLarge {
		t.Errorf("%+v, %v", resp, err)
	}
}

// After Close, no guests run.
func TestClose(t *testing.T) {
	s := open(t, func(c *Config) { c.QueueWait = time.Millisecond })
	for range 2 {
		testkit.Must(t, s.handler.Close(t.Context()))
	}
	if resp, body, err := s.ask("GET", "/echo", ""); err != nil || resp.StatusCode != http.StatusServiceUnavailable || !strings.Contains(body, "stopping") {
		t.Errorf("%+v, %q, %v", resp, body, err)
	}
}

func TestLinesAreBounded(t *testing.T) {
	var got []string
	l := &lines{log: func(line string) { got = append(got, line) }}
	for range 3 * maxLines {
		_, err := l.Write([]byte("abc\n\n"))
		testkit.Must(t, err)
	}
	_, err := l.Write([]byte("the rest"))
	testkit.Must(t, err)
	l.end()
	if len(got) != maxLines || got[0] != "abc" || !strings.Contains(got[maxLines-1], "omitted") {
		t.Errorf("%d lines, the last is %q; want %d", len(got), got[len(got)-1], maxLines)
	}
}

// A guest may write the response's header in any pieces.
func TestHeadInPieces(t *testing.T) {
	const text = "Status: 201 Created\r\nContent-Type: text/plain\n\r\nbody\n\n"
	for size := 1; size <= len(text); size++ {
		w := httptest.NewRecorder()
		o := &response{w: w}
		for piece := range slices.Chunk([]byte(text), size) {
			_, err := o.Write(piece)
			testkit.Must(t, err)
		}
		testkit.Must(t, o.end())
		if w.Code != http.StatusCreated || w.Body.String() != "body\n\n" {
			t.Errorf("in pieces of %d: %d, %q", size, w.Code, w.Body)
		}
		if _, err := o.Write([]byte("x")); !errors.Is(err, errEnded) {
			t.Errorf("after its end: %v", err)
		}
	}
}

// Guests above the limit wait for a moment, then are refused.
func TestBusy(t *testing.T) {
	s := openStepped(t, "cgisteps", func(c *Config) { c.Concurrent, c.QueueWait = 1, 20*time.Millisecond })
	s.connect().send("GET", "/", "")
	resume := s.reaches("before")
	if resp, _, err := s.ask("GET", "/", ""); err != nil || resp.StatusCode != http.StatusServiceUnavailable || resp.Header.Get("Retry-After") == "" {
		t.Errorf("a second guest: %+v, %v", resp, err)
	}
	s.logs("setting=Concurrent")
	resume()
	s.reaches("after")()
	testkit.Await(t, "the slot is released", func() bool { return len(s.handler.slots) == 0 })
	s.connect().send("GET", "/", "")
	s.reaches("before")
}

func TestConfigIsChecked(t *testing.T) {
	if _, err := New(Config{}); err == nil {
		t.Error("no guest was accepted")
	}
	if _, err := New(Config{Guest: new(wasi.Guest), Timeout: -1}); err == nil {
		t.Error("a negative timeout was accepted")
	}
	if _, err := New(Config{Guest: new(wasi.Guest), BodyBytes: 2, AllBodyBytes: 1}); err == nil {
		t.Error("less for all bodies than for one was accepted")
	}
}
