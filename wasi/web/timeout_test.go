package web

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/wasi"
)

// net/http cancels all later requests of a connection on which a read has timed out.
func TestATimeoutDoesNotSpoilItsConnection(t *testing.T) {
	s := openStepped(t, "steps", func(c *Config) {
		c.Timeout = 20 * time.Millisecond
		c.Open = func(ctx context.Context, _ string) (wasi.Grant, error) {
			<-ctx.Done()
			panic(ctx.Err()) // a trap, because a guest that continued could still answer before it is interrupted
		}
	})
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := r.Context().Err(); err != nil {
			t.Errorf("a request begins with a context that has ended: %v", err)
		}
		s.handler.ServeHTTP(w, r)
	}))
	defer server.Close()
	s.server.URL = server.URL
	for i := range 20 {
		resp, _, err := s.ask(http.MethodPost, "/finish", strings.Repeat("x", i%2))
		testkit.Must(t, err)
		if resp.StatusCode != http.StatusGatewayTimeout {
			t.Fatalf("got status %d, want 504", resp.StatusCode)
		}
	}
}
