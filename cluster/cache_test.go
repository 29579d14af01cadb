package cluster

import (
	"fmt"
	"testing"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
)

// The caches are full of an archive. One node gets a single read, and nobody reads the new contents before the switch.
func TestAllNodesCacheWhatIsRead(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		const servicePairs = 3000 // more than the caches hold of the archive
		c := newCluster(t, 3, func(_ int, cfg *Config) { cfg.ValueCacheBytes = 2 << 20 })
		c.startAll()
		cl := c.Client(c.ClientConfig())
		archive := somePairs(2000, "archive")
		for i := range archive {
			archive[i].Value = make([]byte, 1500)
		}
		testkit.Must(t, bucket(t, cl, "archive").SetBulk(t.Context(), archive))
		service, old, next := bucket(t, cl, "service"), somePairs(servicePairs, "old"), somePairs(servicePairs, "next")
		testkit.Must(t, service.SetBulk(t.Context(), old))
		testkit.Must(t, bucket(t, cl, "next").SetBulk(t.Context(), next))
		for _, n := range c.Nodes {
			testkit.Must(t, n.store.Flush())
			if cached := n.store.Stats().ValuePairs; cached >= servicePairs {
				t.Fatalf("%s caches %d pairs before any read", n.Name(), cached)
			}
		}

		for _, n := range c.Nodes {
			testkit.Eventually(t, func() string {
				expect(t, "the service", service, old[:1])
				if cached := n.store.Stats().ValuePairs; cached < servicePairs {
					return fmt.Sprintf("%s caches %d pairs, want at least %d", n.Name(), cached, servicePairs)
				}
				return ""
			})
		}

		testkit.Must(t, cl.ReplaceBucket(t.Context(), "service", "next", kv.ReplaceOptions{}))
		before := c.sum(t, "manykv_value_cache_misses_total")
		expect(t, "the service", service, next)
		if misses := c.sum(t, "manykv_value_cache_misses_total") - before; misses > servicePairs/20 {
			t.Errorf("after the switch, %v of %d keys have missed the cache", misses, servicePairs)
		}
	})
}
