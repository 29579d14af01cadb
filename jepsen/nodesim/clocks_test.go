package nodesim

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/manykv/manykv/cluster/gateways"
	httpapi "github.com/manykv/manykv/gateway/http"
	"github.com/manykv/manykv/kv"
)

// post sends a request with an Idempotency-Key to a node's HTTP API until it succeeds, and returns the response.
func post(c *Cluster, n *Node, path, body string) (response string) {
	api, err := gateways.NewAPI(n.Running(), httpapi.Config{Open: true})
	c.Must(err)
	defer api.Close()

	c.Await("the request succeeds", time.Minute, func() error {
		r, w := httptest.NewRequest(http.MethodPost, "http://localhost/v1/buckets/"+path, strings.NewReader(body)), httptest.NewRecorder()
		r.Header.Set("Idempotency-Key", path)
		api.ServeHTTP(w, r)
		response = w.Body.String()
		if w.Code != http.StatusOK {
			return fmt.Errorf("%d %s", w.Code, response)
		}
		return nil
	})
	return response
}

func TestReceiptsOutlastJumpsOfShardTime(t *testing.T) {
	const jump = 8 * time.Hour
	for name, fault := range map[string]func(*Cluster){
		"sleep": func(c *Cluster) { c.Suspend(jump) },
		"reboot with all clocks ahead": func(c *Cluster) {
			for _, n := range c.Nodes() {
				n.Reboot()
				n.SetClock(jump)
			}
			for _, n := range c.Nodes() {
				n.Start()
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			Run(t, Config{}, func(_ *testing.T, c *Cluster) {
				ctx := context.Background()
				b, err := c.Admin.EnsureBucket(ctx, "b", kv.BucketOptions{})
				c.Must(err)
				c.Must(b.Expiring(jump-time.Minute).Set(ctx, "token", nil))
				increment := func(n *Node) string { // a shard's receipt, and an intent
					return post(c, n, "b:increment", `{"key":"n"}`) + post(c, n, "b:increment-many", `[{"key":"a"},{"key":"b"},{"key":"c"}]`)
				}
				first := increment(c.Nodes()[0])
				time.Sleep(3 * time.Second)

				fault(c)
				for _, pause := range []time.Duration{0, 10 * time.Second} { // before and after the sweeps
					time.Sleep(pause)
					if again := increment(c.Nodes()[1]); again != first {
						c.Fatalf("the requests have returned %s, and then %s", first, again)
					}
				}

				pairs, err := b.GetMany(ctx, []string{"token", "n", "a", "b", "c"})
				c.Must(err)
				if pairs[0] != nil {
					c.Fatalf("the token has outlived its TTL")
				}
				for _, p := range pairs[1:] {
					if string(p.Value) != "1" {
						c.Fatalf("counter %s is %s, want 1", p.Key, p.Value)
					}
				}
			})
		})
	}
}
