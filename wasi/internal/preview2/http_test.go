package preview2

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/wasi/internal/canon"
)

// peer is an HTTP server that records the requests of a guest, by the host that they were allowed for.
type peer struct {
	allowed string
	got     chan *http.Request
	answer  func(r *http.Request) (*http.Response, error)
}

func (p *peer) RoundTrip(r *http.Request) (*http.Response, error) {
	if p.answer != nil {
		return p.answer(r)
	}
	p.got <- r
	return &http.Response{StatusCode: http.StatusOK, Header: http.Header{}, Body: http.NoBody}, nil
}

func client(t *testing.T, p *peer) *System {
	t.Helper()
	p.got = make(chan *http.Request, 1)
	ctx, done := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(done)
	s := New(Config{Running: func() context.Context { return ctx }, HTTP: func(host string) http.RoundTripper {
		if host != p.allowed {
			return nil
		}
		return p
	}})
	t.Cleanup(s.Close)
	return s
}

func newFields(s *System) *fields { return &fields{s: s, h: make(http.Header)} }

func ask(s *System, method, authority, path string) *outgoingRequest {
	r := newRequest(newFields(s))
	r.method = methodOf(method)
	r.authority, r.path = &authority, &path
	return r
}

// A request goes to the allowed host, whatever else the guest sets.
func TestRequestGoesToItsHost(t *testing.T) {
	p := &peer{allowed: "allowed.example"}
	s := client(t, p)
	for _, c := range []struct{ path, want string }{
		{"", "https://allowed.example/"},
		{"/a?b=%20c", "https://allowed.example/a?b=%20c"},
		{"?a=b", "https://allowed.example/?a=b"},
		{".other.example/", "https://allowed.example/.other.example/"},
		{"@other.example/", "https://allowed.example/@other.example/"},
		{":81/", "https://allowed.example/:81/"},
		{"//other.example/", "https://allowed.example//other.example/"},
	} {
		r := ask(s, "GET", p.allowed, "")
		if err := r.setPath(&c.path); err != nil {
			t.Errorf("%s: %v", c.path, err)
			continue
		}
		if _, err := s.send(r, nil); err != nil {
			t.Errorf("%s: %v", c.path, err)
			continue
		}
		if got := <-p.got; got.URL.String() != c.want || got.Host != p.allowed {
			t.Errorf("%s: went to %s of %s, want %s", c.path, got.URL, got.Host, c.want)
		}
	}
	r := ask(s, "GET", p.allowed, "/")
	if err := r.setScheme(&variantText{2, "https://other.example/?"}); err == nil {
		if _, err = s.send(r, nil); !errors.Is(err, errScheme) {
			t.Errorf("another scheme: %v", err)
		}
	}
	for _, authority := range []string{"a@" + p.allowed, p.allowed + "/", p.allowed + "?", p.allowed + ":x", p.allowed + "%2e"} {
		if r.setAuthority(&authority) == nil {
			t.Errorf("%s is an authority", authority)
		}
	}
}

// The memory for what a guest writes before its messages are sent is limited, even if it drops them.
func TestEarlyBodiesAreLimited(t *testing.T) {
	s := client(t, &peer{})
	piece := make([]byte, maxEarly/4)
	for range 10 {
		r := newResponse(newFields(s))
		b, err := r.body.take()
		if err != nil || b.out.write(piece) != nil {
			t.Fatal(err, b.out.err)
		}
		r.Drop()
	}
	var err error
	for n := 0; err == nil; n++ {
		if n > 4 {
			t.Fatalf("%d bytes were kept", n*len(piece))
		}
		b, takeErr := newResponse(newFields(s)).body.take()
		if takeErr != nil {
			t.Fatal(takeErr)
		}
		err = b.out.write(piece)
	}
	long := "/" + strings.Repeat("x", maxFieldBytes/2)
	if err := newRequest(newFields(s)).setPath(&long); err != nil {
		t.Error(err)
	}
	if _, traps := errors.AsType[*canon.Trap](newRequest(newFields(s)).setPath(&long)); !traps {
		t.Error("any number of paths is kept")
	}
}

// The memory of fields that a guest replaces or drops is released.
func TestFieldsAreGivenBack(t *testing.T) {
	s := client(t, &peer{})
	f := newFields(s)
	for range 100 {
		if err := f.set("a", [][]byte{make([]byte, 0), []byte(strings.Repeat("x", maxFieldBytes/10))}); err != nil {
			t.Fatal(err)
		}
	}
	if f.set("a", [][]byte{[]byte("\n")}) == nil || len(f.get("a")) != 2 {
		t.Errorf("an invalid value replaced %d others", len(f.get("a")))
	}
	if _, err := s.send(newRequest(f), nil); err == nil || s.fieldBytes != 0 {
		t.Errorf("%v, %d bytes are held", err, s.fieldBytes)
	}
}

// future-trailers are ready only when get can return them, even if the body was not read.
func TestTrailersWaitForTheBody(t *testing.T) {
	s := client(t, &peer{})
	from, to := io.Pipe()
	f := &futureTrailers{b: &incomingBody{in: s.read(from), trailers: func() http.Header { return http.Header{"A": {"b"}} }}}
	go func() {
		for range 10 {
			_, _ = to.Write(make([]byte, 100))
		}
		_ = to.Close()
	}()
	if err := s.wait(&pollable{ready: f.ready}); err != nil {
		t.Fatal(err)
	}
	got := f.get()
	if got == nil || got.Value.(variant).Value.(*fields).h.Get("a") != "b" {
		t.Errorf("%+v", got)
	}
	got = f.get()
	if got == nil || got.Case != 1 {
		t.Errorf("the second time: %+v", got)
	}
}

// respond waits for the response.
func respond(t *testing.T, s *System, f *futureResponse) *variant {
	t.Helper()
	if err := s.wait(&pollable{ready: f.ready}); err != nil {
		t.Fatal(err)
	}
	return f.get()
}

// A guest may end its body with trailers at any time.
func TestRequestTrailers(t *testing.T) {
	got := make(chan http.Header, 1)
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		got <- r.Trailer
	}))
	defer server.Close()
	p := &peer{allowed: server.Listener.Addr().String(), answer: server.Client().Transport.RoundTrip}
	s := client(t, p)
	for _, method := range []string{"POST", "GET"} {
		for range 50 {
			r := ask(s, method, p.allowed, "/")
			r.scheme = new(variantText)
			b, err := r.body.take()
			if err != nil {
				t.Fatal(err)
			}
			f, err := s.send(r, nil)
			if err != nil {
				t.Fatal(err)
			}
			trailers := newFields(s)
			if err := errors.Join(trailers.set("x", [][]byte{[]byte("y")}), b.finish(trailers)); err != nil {
				t.Fatal(err)
			}
			if h := <-got; method == "POST" && h.Get("x") != "y" {
				t.Fatalf("trailers %v", h)
			}
			respond(t, s, f)
			f.stop(nil)
		}
	}
}

// A request whose body the guest never finishes leaves nothing behind.
func TestUnfinishedRequest(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_ = http.NewResponseController(w).EnableFullDuplex()
		_, _ = io.WriteString(w, "early")
	}))
	defer goleak.VerifyNone(t, goleak.IgnoreCurrent())
	transport := server.Client().Transport.(*http.Transport)
	p := &peer{allowed: server.Listener.Addr().String(), answer: transport.RoundTrip}
	s := client(t, p)
	defer func() {
		s.Close()
		transport.CloseIdleConnections()
		server.Close()
	}()
	r := ask(s, "POST", p.allowed, "/")
	r.scheme = new(variantText)
	b, err := r.body.take()
	if err != nil {
		t.Fatal(err)
	}
	f, err := s.send(r, nil)
	if err != nil {
		t.Fatal(err)
	}
	if err := b.out.write([]byte("a part")); err != nil {
		t.Fatal(err)
	}
	if got := respond(t, s, f); got.Value.(variant).Case != 0 {
		t.Fatalf("%+v", got)
	}
}

// pipes is a listener for clients in the same process, for tests on synctest's clock.
type pipes chan net.Conn

func (p pipes) Accept() (net.Conn, error) {
	if c, ok := <-p; ok {
		return c, nil
	}
	return nil, net.ErrClosed
}

func (p pipes) Close() error {
	close(p)
	return nil
}

func (p pipes) Addr() net.Addr { return &net.TCPAddr{} }

func (p pipes) dial(context.Context, string, string) (net.Conn, error) {
	ours, theirs := net.Pipe()
	p <- theirs
	return ours, nil
}

// piped returns a guest's client of a server.
func piped(t *testing.T, serve http.HandlerFunc) (*System, *outgoingRequest) {
	t.Helper()
	listener, server := make(pipes), &http.Server{Handler: serve}
	var serving sync.WaitGroup
	serving.Go(func() { _ = server.Serve(listener) })
	transport := &http.Transport{DialContext: listener.dial}
	t.Cleanup(func() {
		transport.CloseIdleConnections()
		_ = server.Close()
		serving.Wait()
	})
	p := &peer{allowed: "a.example", answer: transport.RoundTrip}
	s := client(t, p)
	r := ask(s, "GET", p.allowed, "/")
	r.scheme = new(variantText)
	return s, r
}

// A timeout of the guest for the connection does not apply to a slow response.
func TestTimeoutsAreForTheirSteps(t *testing.T) {
	short := uint64(time.Second)
	for _, c := range []struct {
		options requestOptions
		fails   uint8
	}{{requestOptions{connect: &short}, 0}, {requestOptions{firstByte: &short}, 1}} {
		synctest.Test(t, func(t *testing.T) {
			s, r := piped(t, func(_ http.ResponseWriter, r *http.Request) {
				select {
				case <-time.After(1500 * time.Millisecond):
				case <-r.Context().Done():
				}
			})
			f, err := s.send(r, &c.options)
			if err != nil {
				t.Fatal(err)
			}
			if got := respond(t, s, f).Value.(variant); got.Case != c.fails {
				t.Errorf("%+v: %+v", c.options, got)
			}
		})
	}
}

// If the rest of a body is late, its error says so.
func TestBodyTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, r := piped(t, func(w http.ResponseWriter, r *http.Request) {
			_, _ = io.WriteString(w, "a part")
			_ = http.NewResponseController(w).Flush()
			<-r.Context().Done()
		})
		short := uint64(time.Second)
		f, err := s.send(r, &requestOptions{betweenBytes: &short})
		if err != nil {
			t.Fatal(err)
		}
		body := respond(t, s, f).Value.(variant).Value.(*incomingResponse).body.in
		if b, err := body.blockingRead(100); string(b) != "a part" || err != nil {
			t.Fatalf("%q, %v", b, err)
		}
		_, err = body.blockingRead(100)
		if code := httpErrorCode(&ioError{err}); code == nil || code.Case != codeConnectionTimeout {
			t.Errorf("%v has code %v", err, code)
		}
	})
}

// The number of concurrent requests is limited; finished ones do not count.
func TestRequestsAreLimited(t *testing.T) {
	wait := make(chan struct{})
	p := &peer{allowed: "a"}
	p.answer = func(r *http.Request) (*http.Response, error) {
		select {
		case <-wait:
		case <-r.Context().Done():
		}
		return nil, errors.New("no answer")
	}
	s := client(t, p)
	var all []*futureResponse
	for {
		f, err := s.send(ask(s, "GET", "a", "/"), nil)
		if errors.Is(err, errRequests) {
			break
		}
		all = append(all, f)
		if err != nil || len(all) > maxRequests {
			t.Fatal(len(all), err)
		}
	}
	close(wait)
	for _, f := range all {
		respond(t, s, f)
	}
	testkit.Await(t, "all requests have ended", func() bool { return s.requests.Load() == 0 }) // the last ones end in their own goroutines
	if _, err := s.send(ask(s, "GET", "a", "/"), nil); err != nil {
		t.Error(err)
	}
}
