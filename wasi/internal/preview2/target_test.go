package preview2

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/manykv/manykv/internal/testkit"
)

// requestLine returns the first line that a server or proxy receives for a path.
func requestLine(t *testing.T, path string, proxy *url.URL) string {
	t.Helper()
	ours, theirs := net.Pipe()
	defer theirs.Close()
	transport := &http.Transport{
		Proxy:       http.ProxyURL(proxy),
		DialContext: func(context.Context, string, string) (net.Conn, error) { return ours, nil },
	}
	s := New(Config{HTTP: func(string) http.RoundTripper { return transport }})
	defer s.Close()
	r := ask(s, "DELETE", "a.example", "")
	r.scheme = new(variantText)
	testkit.Must(t, r.setPath(&path))
	_, err := s.send(r, nil)
	testkit.Must(t, err)
	line, err := bufio.NewReader(theirs).ReadString('\n')
	testkit.Must(t, err)
	return strings.TrimSuffix(strings.TrimPrefix(line, "DELETE "), " HTTP/1.1\r\n")
}

func TestPathsArriveAsWritten(t *testing.T) {
	for path, want := range map[string]string{
		"/coupons/50%off?id=7%": "/coupons/50%off?id=7%",
		"/files/a%2Fb":          "/files/a%2Fb",
		"/files/a%2fb|c":        "/files/a%2fb%7Cc",
		"/%41/é b%2F%":          "/%41/%C3%A9%20b%2F%",
		"/a/../b//[c]?":         "/a/../b//[c]?",
		"/a?b c#top":            "/a?b%20c",
	} {
		if got := requestLine(t, path, nil); got != want {
			t.Errorf("%s arrived as %s, want %s", path, got, want)
		}
		if got := requestLine(t, path, &url.URL{Scheme: "http", Host: "proxy.example"}); got != "http://a.example"+want {
			t.Errorf("%s arrived at the proxy as %s, want http://a.example%s", path, got, want)
		}
	}
	if got, want := requestLine(t, "//b.example/%", nil), "http://a.example//b.example/%"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestIncomingPathsKeepTheirEscapes(t *testing.T) {
	for sent, want := range map[string]string{"/a%2Fb|c?d=%2F": "/a%2Fb%7Cc?d=%2F", "/a%20b": "/a%20b", "*": "*"} {
		u, err := url.ParseRequestURI(sent)
		testkit.Must(t, err)
		if got := RequestURI(u); got != want {
			t.Errorf("%s: got %s, want %s", sent, got, want)
		}
	}
}

// A guest that ignores the error of a setter must not send a request that it did not mean.
func TestRequestWithAnInvalidPartIsNotSent(t *testing.T) {
	s := client(t, &peer{allowed: "a"})
	for name, c := range map[string]struct {
		set  func(r *outgoingRequest, value string) error
		want error
	}{
		"path":      {func(r *outgoingRequest, v string) error { return r.setPath(&v) }, errURI},
		"authority": {func(r *outgoingRequest, v string) error { return r.setAuthority(&v) }, errURI},
		"method":    {func(r *outgoingRequest, v string) error { return r.setMethod(methodOf(v)) }, errMethod},
	} {
		r := ask(s, "GET", "a", "/")
		if c.set(r, "a\nb") == nil {
			t.Errorf("%s: a line break was accepted", name)
		}
		if _, err := s.send(r, nil); !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", name, err, c.want)
		}
		r = ask(s, "GET", "a", "/")
		_ = c.set(r, "a\nb")
		testkit.Must(t, c.set(r, "a"))
		if _, err := r.url(); err != nil || r.badMethod {
			t.Errorf("%s: still invalid after a valid value: %v", name, err)
		}
	}
}

func TestDefaultPortsCanBeAllowed(t *testing.T) {
	for _, c := range []struct {
		allowed, scheme, host string
		want                  bool
	}{
		{"a:80", "http", "a", true},
		{"a:443", "https", "a", true},
		{"[::1]:80", "http", "[::1]", true},
		{"a:80", "https", "a", false},
		{"a:443", "http", "a", false},
		{"a:80", "http", "a:81", false},
	} {
		s := client(t, &peer{allowed: c.allowed})
		if got := s.transport(&url.URL{Scheme: c.scheme, Host: c.host}) != nil; got != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}

// answering returns a guest's client of a server whose responses have a body of size bytes.
func answering(t *testing.T, size int) *System {
	t.Helper()
	text := strings.Repeat("x", size)
	return client(t, &peer{allowed: "a", answer: func(*http.Request) (*http.Response, error) {
		if size == 0 {
			return &http.Response{StatusCode: http.StatusNoContent, Body: http.NoBody}, nil
		}
		return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(strings.NewReader(text))}, nil
	}})
}

// ignoreResponses sends up to n requests, and neither reads nor drops their responses. It needs synctest.
func ignoreResponses(t *testing.T, s *System, n int) (all []*incomingResponse) {
	t.Helper()
	for range n {
		f, err := s.send(ask(s, "GET", "a", "/"), nil)
		if errors.Is(err, errRequests) {
			break
		}
		testkit.Must(t, err)
		all = append(all, respond(t, s, f).Value.(variant).Value.(*incomingResponse))
		synctest.Wait()
	}
	return all
}

func TestUnreadResponsesDoNotCount(t *testing.T) {
	for _, size := range []int{0, 10_000} {
		synctest.Test(t, func(t *testing.T) {
			s := answering(t, size)
			all := ignoreResponses(t, s, 3*maxRequests)
			if len(all) != 3*maxRequests {
				t.Errorf("bodies of %d bytes: only %d requests were sent", size, len(all))
			}
			for _, r := range all {
				if b, err := io.ReadAll(r.body.in); err != nil || len(b) != size {
					t.Fatalf("read later, a body has %d bytes, want %d: %v", len(b), size, err)
				}
			}
			if n := s.prefetched.Load(); n != 0 {
				t.Errorf("%d bytes are still counted", n)
			}
		})
	}
}

func TestUnreadResponsesAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size = pieceBytes / 2
		s := answering(t, size)
		var limit string
		s.cfg.LimitReached = func(l string) { limit = l }
		all := ignoreResponses(t, s, 1000)
		if len(all) > maxPrefetched/size+maxRequests || !strings.Contains(limit, "100 outgoing requests") {
			t.Errorf("%d responses are held, and the limit is %q", len(all), limit)
		}
		for _, r := range all {
			r.Drop()
		}
		if s.prefetched.Load() != 0 || s.requests.Load() != 0 {
			t.Errorf("%d bytes and %d requests are still counted", s.prefetched.Load(), s.requests.Load())
		}
	})
}
