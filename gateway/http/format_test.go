package httpapi_test

import (
	"context"
	"net/http"
	"testing"
	"time"

	"github.com/manykv/manykv/coordinator"
	httpapi "github.com/manykv/manykv/gateway/http"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// A status below 500 would tell the client not to try another node.
func TestANodeThatHasNotJoinedIsUnavailable(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c, err := coordinator.New(coordinator.Config{FetchMap: func(context.Context, uint64) (*sharding.Map, error) {
			return nil, kv.ErrUnavailable
		}})
		testkit.Must(t, err)
		cfg := apiOf(t)
		cfg.Timeout = 100 * time.Millisecond
		cfg.Store = httpapi.Over(c)
		cfg.Anonymous = node.Anonymous()
		cfg.Authenticate = func(context.Context, string) (httpapi.Access, error) { return nil, kv.ErrAccessDenied }
		s := serve(t, cfg)
		const path, status = "/v1/buckets/b/keys/k", http.StatusServiceUnavailable
		s.expect("PUT", path, "v", status, "unavailable", keyed(t, ""))
		s.expect("PUT", path, "v", status, "no map yet", "Authorization: Bearer secret", "Via: 1.1 proxy")
	})
}
