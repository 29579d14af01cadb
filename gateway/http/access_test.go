package httpapi_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	httpapi "github.com/manykv/manykv/gateway/http"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
)

// roles is the access of a user with some grants.
type roles kv.Grants

func (r roles) May(role kv.Role, bucket string) bool { return kv.Grants(r).Allow(role, bucket) }

func (roles) User() string { return "ann" }

func (r roles) Needs(role kv.Role, bucket string) error {
	if !r.May(role, bucket) {
		return fmt.Errorf("%w: it lacks role %s for bucket %q", kv.ErrAccessDenied, role, bucket)
	}
	return nil
}

// unknown is the access of clients while a node that has just started does not know the users.
type unknown struct{ roles }

func (unknown) May(kv.Role, string) bool    { return false }
func (unknown) Needs(kv.Role, string) error { return kv.ErrUnavailable }

// answer returns a handler's response to a request between two addresses.
func answer(t *testing.T, cfg httpapi.Config, from, to string, change func(r *http.Request)) (status int, says string) {
	t.Helper()
	h, err := httpapi.New(cfg)
	testkit.Must(t, err)
	defer h.Close()
	server := &http.Server{Addr: to}
	r := httptest.NewRequestWithContext(context.WithValue(t.Context(), http.ServerContextKey, server), "GET", "/v1/buckets/tagged/keys/none", nil)
	r.RemoteAddr, r.Host = from, to
	if change != nil {
		change(r)
	}
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	return w.Code, w.Body.String()
}

// TestWithoutUsersOnlyThisMachineIsServed: anyone could do anything.
func TestWithoutUsersOnlyThisMachineIsServed(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		header := func(name, value string) func(r *http.Request) {
			return func(r *http.Request) { r.Header.Set(name, value) }
		}
		host := func(name string) func(r *http.Request) { return func(r *http.Request) { r.Host = name } }
		for _, c := range []struct {
			from, to string
			open     bool
			change   func(r *http.Request)
			status   int
		}{
			{from: "127.0.0.1:9", to: "127.0.0.1:80", status: 404},
			{from: "[::1]:9", to: "[::1]:80", status: 404},
			{from: "[::ffff:127.0.0.1]:9", to: "127.0.0.1:80", status: 404},
			// A sidecar, or a container's port forwarder.
			{from: "127.0.0.6:9", to: "10.0.0.1:80", status: 403},
			{from: "10.0.0.1:9", to: "10.0.0.1:80", status: 403},
			{from: "10.0.0.2:9", to: "10.0.0.1:80", status: 403},
			{from: "10.0.0.2:9", to: "10.0.0.1:80", open: true, status: 404},
			// A proxy on this machine forwards requests of others.
			{from: "127.0.0.1:9", to: "127.0.0.1:80", change: header("X-Forwarded-For", "10.0.0.2"), status: 403},
			{from: "127.0.0.1:9", to: "127.0.0.1:80", open: true, change: header("X-Forwarded-For", "10.0.0.2"), status: 404},
			{from: "127.0.0.1:9", to: "127.0.0.1:80", change: header("X-Real-IP", "10.0.0.2"), status: 403},
			{from: "127.0.0.1:9", to: "127.0.0.1:80", change: header("X-Forwarded-Proto", "https"), status: 403},
			{from: "127.0.0.1:9", to: "127.0.0.1:80", change: header("X-Forwarded-Host", ""), status: 403},
			{from: "127.0.0.1:9", to: "127.0.0.1:80", change: header("X-Original-Forwarded-For", "10.0.0.2"), status: 403},
			{from: "127.0.0.1:9", to: "127.0.0.1:80", change: header("CF-Connecting-IP", "10.0.0.2"), status: 403},
			{from: "127.0.0.1:9", to: "127.0.0.1:80", change: header("True-Client-IP", "10.0.0.2"), status: 403},
			{from: "127.0.0.1:9", to: "127.0.0.1:80", change: header("X-Envoy-External-Address", "10.0.0.2"), status: 403},
			{from: "127.0.0.1:9", to: "127.0.0.1:80", change: header("X-Request-ID", "1"), status: 404},
			// Any site can point a name at this server.
			{from: "127.0.0.1:9", to: "127.0.0.1:80", change: host("evil.example:80"), status: 421},
			{from: "10.0.0.2:9", to: "10.0.0.1:80", open: true, change: host("evil.example"), status: 421},
			{from: "127.0.0.1:9", to: "127.0.0.1:80", change: host("localhost:80"), status: 404},
			{from: "127.0.0.1:9", to: "127.0.0.1:80", change: host("kv.example.com"), status: 404},
			{from: "127.0.0.1:9", to: "127.0.0.1:80", change: host("a.KV.svc.:80"), status: 404},
			{from: "127.0.0.1:9", to: "127.0.0.1:80", change: host("svc"), status: 421},
			{from: "127.0.0.1:9", to: "127.0.0.1:80", change: func(r *http.Request) { r.Host, r.TLS = "any.example", &tls.ConnectionState{} }, status: 404},
			// Pages of other sites can send requests, but must not have any effect.
			{from: "127.0.0.1:9", to: "127.0.0.1:80", change: func(r *http.Request) {
				r.Method = "PUT"
				r.Header.Set("Origin", "http://evil.example")
			}, status: 403},
			{from: "127.0.0.1:9", to: "127.0.0.1:80", change: func(r *http.Request) {
				r.Method = "DELETE"
				r.Header.Set("Sec-Fetch-Site", "cross-site")
			}, status: 403},
		} {
			cfg := apiOf(t)
			cfg.Open, cfg.Hosts = c.open, []string{"kv.example.com", "*.kv.svc"}
			if status, says := answer(t, cfg, c.from, c.to, c.change); status != c.status {
				t.Errorf("from %s to %s, open: %v: got %d %s, want %d", c.from, c.to, c.open, status, says, c.status)
			}
		}
	})
}

// learning is the access of clients at a node that learns, just after the first check, that there are no users.
type learning struct {
	roles
	known bool
}

func (l *learning) May(kv.Role, string) bool {
	knew := l.known
	l.known = true
	return knew
}

func (*learning) Needs(kv.Role, string) error { return nil }

func TestAStartingNodeWithoutUsersAsksForNoSecret(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		for from, want := range map[string]int{"127.0.0.1:9": 404, "10.0.0.2:9": 403} {
			for _, given := range []string{"", "Bearer unused", "Basic unused"} {
				cfg := apiOf(t)
				cfg.Anonymous = &learning{}
				cfg.Authenticate = func(context.Context, string) (httpapi.Access, error) { return nil, kv.ErrAccessDenied }
				status, says := answer(t, cfg, from, "127.0.0.1:80", func(r *http.Request) { r.Header.Set("Authorization", given) })
				if status != want {
					t.Errorf("from %s with %q: got %d %s, want %d", from, given, status, says, want)
				}
			}
		}
	})
}

// anyone is the access of clients that are served without a secret, but have no roles.
type anyone struct{ roles }

func (anyone) May(kv.Role, string) bool { return true }

// TestPagesOfOtherSitesAreRefused: whatever the request, because the browser may need no secret, or may attach a
// certificate.
func TestPagesOfOtherSitesAreRefused(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		cfg := apiOf(t)
		cfg.Anonymous = anyone{}
		cfg.Authenticate = func(context.Context, string) (httpapi.Access, error) { return nil, kv.ErrAccessDenied }
		cfg.Certified = func(*tls.ConnectionState) (httpapi.Access, error) { return anyone{}, nil }
		h, err := httpapi.New(cfg)
		testkit.Must(t, err)
		defer h.Close()
		for _, from := range []struct {
			headers http.Header
			refused bool
		}{
			{http.Header{"Sec-Fetch-Site": {"cross-site"}}, true},
			{http.Header{"Sec-Fetch-Site": {"same-site"}}, true}, // another port of this machine
			{http.Header{"Sec-Fetch-Site": {"cross-site"}, "Sec-Fetch-Mode": {"navigate"}, "Sec-Fetch-Dest": {"document"}}, true},
			{http.Header{"Origin": {"http://evil.example"}}, true}, // an older browser
			{http.Header{"Origin": {"null"}}, true},
			{http.Header{"Sec-Fetch-Site": {"same-origin"}, "Origin": {"http://127.0.0.1:80"}}, false},
			{http.Header{"Sec-Fetch-Site": {"none"}}, false}, // the user typed the URL
			{http.Header{"Origin": {"http://127.0.0.1:80"}}, false},
			{http.Header{}, false},
		} {
			for _, operation := range httpapi.Operations() {
				for _, state := range []*tls.ConnectionState{nil, {PeerCertificates: make([]*x509.Certificate, 1)}} {
					method, path, _ := strings.Cut(operation, " ")
					r := httptest.NewRequestWithContext(t.Context(), method, path, strings.NewReader("[]"))
					r.RemoteAddr = "127.0.0.1:9"
					r.Host = "127.0.0.1:80"
					r.TLS = state
					r.Header = from.headers
					w := httptest.NewRecorder()
					h.ServeHTTP(w, r)
					if refused := w.Code == http.StatusForbidden && strings.Contains(w.Body.String(), "cross-site"); refused != from.refused {
						t.Errorf("%s with %q, certified: %v: got %d %s, want it refused: %v", operation, from.headers, state != nil, w.Code, w.Body, from.refused)
					}
				}
			}
		}
	})
}

func TestUsers(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		cfg := apiOf(t)
		cfg.Anonymous = roles{}
		cfg.Authenticate = func(_ context.Context, secret string) (httpapi.Access, error) {
			if secret != "mkv_right" {
				return nil, kv.ErrAccessDenied
			}
			return roles{{Role: kv.RoleWrite, Bucket: "TestUsers"}, {Role: kv.RoleRead, Bucket: "tag*"}}, nil
		}
		cfg.Certified = func(*tls.ConnectionState) (httpapi.Access, error) {
			return roles{{Role: kv.RoleRead, Bucket: "*"}}, nil
		}
		s := serve(t, cfg)
		b, secret := newBucket(t), "Authorization: Bearer mkv_right"
		if a := s.expect("GET", b+"/keys/k", "", 401, "Authorization: Bearer SECRET"); a.Header.Get("WWW-Authenticate") == "" {
			t.Error("no WWW-Authenticate")
		}
		s.expect("GET", b+"/keys/k", "", 401, "no user has this secret", "Authorization: Bearer wrong")
		s.expect("GET", b+"/keys/k", "", 401, "want Bearer", "Authorization: Basic Og==")
		s.expect("PUT", b+"/keys/k", "v", 204, "", secret)
		s.expect("GET", b+"/keys/k", "", 200, "v", secret, "Host: any.example")
		s.expect("GET", "/v1/buckets", "", 200, `{"buckets":["TestUsers","tagged"]}`+"\n", secret)
		s.expect("GET", "/v1/openapi.json", "", 200, `{"components":…`)
		for _, c := range []struct {
			method, path string
			status       int
		}{
			{"GET", "/v1/buckets/tagged/keys", 200},
			{"POST", "/v1/buckets/tagged:set-many", 403},
			{"POST", "/v1/buckets/tagged:delete-many", 403},
			{"POST", "/v1/buckets/tagged:increment", 403},
			{"POST", "/v1/buckets/tagged:increment-many", 403},
			{"POST", "/v1/buckets/tagged:compare-and-swap-many", 403},
			{"POST", "/v1/buckets/tagged:change", 403},
			{"PUT", "/v1/buckets/tagged/keys/k", 403},
			{"DELETE", "/v1/buckets/tagged/keys/k", 403},
			{"GET", "/v1/buckets/others/keys/k", 403},
			{"POST", "/v1/buckets/others:get-many", 403},
			{"POST", "/v1/buckets/others:preview", 403},
			{"GET", "/v1/buckets/others:count", 403},
			{"GET", "/v1/buckets/others/events", 403},
			{"GET", "/v1/buckets/others", 403},
			{"PUT", b, 403},
			{"PATCH", b + "?ordered=true", 403},
			{"DELETE", b, 403},
		} {
			if got := s.ask(c.method, c.path, "", secret); got.StatusCode != c.status {
				t.Errorf("%s %s: got %d %s, want %d", c.method, c.path, got.StatusCode, got.body, c.status)
			}
		}
		certified := func(r *http.Request) {
			r.TLS = &tls.ConnectionState{PeerCertificates: make([]*x509.Certificate, 1)}
		}
		if status, says := answer(t, cfg, "10.0.0.2:9", "10.0.0.1:80", certified); status != 404 || !strings.Contains(says, "no-such-key") {
			t.Errorf("with a certificate: %d %s", status, says)
		}
		cfg.Anonymous = unknown{}
		if status, says := answer(t, cfg, "127.0.0.1:9", "127.0.0.1:80", nil); status != 503 {
			t.Errorf("while the users are unknown: %d %s", status, says)
		}
	})
}
