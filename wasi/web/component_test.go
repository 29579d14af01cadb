package web

import (
	"flag"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/manykv/manykv/internal/testkit"
)

// rustDir has components made by rustc for wasm32-wasip2; `make test-wasm` downloads them.
var rustDir = flag.String("rust", "", "folder of Rust's components")

// other is a server that guests send requests to.
type other struct{ got *http.Request }

// RoundTrip answers with the request's body, or its path.
func (o *other) RoundTrip(r *http.Request) (*http.Response, error) {
	o.got = r
	text := []byte("path " + r.URL.Path)
	if r.Body != nil {
		var err error
		if text, err = io.ReadAll(r.Body); err != nil {
			return nil, err
		}
	}
	return &http.Response{StatusCode: http.StatusOK, Header: http.Header{}, Body: io.NopCloser(strings.NewReader(string(text)))}, nil
}

// Rust components respond to requests and send their own through wasi:http.
func TestRustComponents(t *testing.T) {
	if *rustDir == "" {
		t.Skip("-rust is not set")
	}
	for _, c := range []struct {
		component, method, path, body string
		header                        []string
		want                          string
	}{
		{component: "incoming", method: "GET", path: "/hello?x=1", want: "method=Method::Get path=/hello?x=1\n"},
		{component: "incoming", method: "PATCH", path: "/", want: "method=Method::Patch path=/\n"},
		{component: "request", method: "POST", path: "/p", body: "the body", header: []string{"X-Echo", "a header"}, want: "echo=a header body=the body\n"},
		{component: "request", method: "GET", path: "/p", want: "echo=<none> body=\n"},
		{component: "trailers", method: "GET", path: "/", want: "hello-with-trailer"},
		{component: "reqtrailers", method: "POST", path: "/", body: "hello", want: "reqtrailer=none"},
		{component: "outgoing", method: "GET", path: "/", want: "path /backend"},
		{component: "reqopts", method: "GET", path: "/", want: "path /backend"},
		{component: "post", method: "GET", path: "/", want: "client-post-body"},
	} {
		t.Run(c.component+" "+c.method, func(t *testing.T) {
			binary, err := os.ReadFile(filepath.Join(*rustDir, "real_http_"+c.component+".component.wasm"))
			testkit.Must(t, err)
			var o other
			s := openGuest(t, binary, func(cfg *Config) { cfg.HTTP = func(string) http.RoundTripper { return &o } })
			for range 2 { // a new instance, and one that was prepared
				resp, body, err := s.ask(c.method, c.path, c.body, c.header...)
				if err != nil || resp.StatusCode != http.StatusOK || body != c.want {
					t.Errorf("%v, %+v, %q; want %q\n%s", err, resp, body, c.want, s.logged())
				}
				if got := resp.Trailer.Get("X-Checksum"); c.component == "trailers" && got != "abc123" {
					t.Errorf("trailer %q, want abc123", got)
				}
			}
		})
	}
}

// The trailers of a request arrive after its body.
func TestRustRequestTrailers(t *testing.T) {
	if *rustDir == "" {
		t.Skip("-rust is not set")
	}
	binary, err := os.ReadFile(filepath.Join(*rustDir, "real_http_reqtrailers.component.wasm"))
	testkit.Must(t, err)
	s := openGuest(t, binary, nil)
	r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, s.server.URL, io.MultiReader(strings.NewReader("hello"))) // of unknown length, so in chunks
	testkit.Must(t, err)
	r.Trailer = http.Header{"X-Req-Trailer": {"a trailer"}}
	resp, err := s.client.Do(r)
	testkit.Must(t, err)
	defer resp.Body.Close()
	if body, err := io.ReadAll(resp.Body); err != nil || string(body) != "reqtrailer=a trailer" {
		t.Errorf("%q, %v", body, err)
	}
}
