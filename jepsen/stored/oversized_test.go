//go:build linux

package stored

import (
	"bytes"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/jepsen/testbed"
	"github.com/manykv/manykv/kv"
)

// Release 1.0.0 accepted a change of TTLs however many bytes it rewrote, and could then run out of memory or disk
// space at each start. Leaders now refuse such a change, but replicas must apply one that they find in a log.

const oversizedPrefix = "oversized/"

// prepareOversized stores large values for the variant oversized. send then gives each a TTL very often, in one change.
func (g *generator) prepareOversized(node int) (send func()) {
	const keys, valueBytes = 8, 1 << 20
	var stored []string
	for i := 0; i < keys && *variant == oversized; i++ {
		key := fmt.Sprintf("%s{%d}", oversizedPrefix, i)
		g.setMany(redisBucket, 0, map[string][]byte{key: bytes.Repeat([]byte{'a' + byte(i)}, valueBytes)})
		g.post(node, redisBucket+":change", fmt.Sprintf(`[{"key":%q,"ttl":0}]`, key)) // opens the node's session
		stored = append(stored, key)
	}
	return func() {
		b := g.Buckets[redisBucket]
		for _, key := range stored {
			change := fmt.Sprintf(`{"key":%q,"ttl":%d}`, key, int64(decade.Seconds()))
			body := "[" + strings.Join(slices.Repeat([]string{change}, kv.MaxTouchedBytes/valueBytes+1), ",") + "]"
			conn, err := net.Dial("tcp", address(node, apiPort))
			testkit.Must(g.t, err)
			g.t.Cleanup(func() { conn.Close() })
			testkit.Must(g.t, g.request(node, redisBucket+":change", body).Write(conn))
			b.sent(key, &pair{Value: b.Pairs[key].Value, TTL: decade})
			time.Sleep(10 * time.Millisecond) // a leader without a quorum logs only the first writes that reach a shard
		}
	}
}

// commitOversized first starts only the node that has logged the changes, and one other. The first must then win the
// elections of those shards, and commit the changes.
func commitOversized(t *testing.T, setup testbed.Setup, m *manifest) {
	s := prepare(t, setup, m)
	all, late := s.Nodes, (m.Survivor+1)%nodes
	s.Nodes = slices.Delete(slices.Clone(all), late, late+1)
	s.start(t, s.Nodes...)
	s.Nodes = all
	s.start(t, all[late])
	s.compare(t, m.Killed)
	s.compareReplicas(t)
	for key, p := range m.Killed.Buckets[redisBucket].Pairs {
		if strings.HasPrefix(key, oversizedPrefix) && p.TTL != 0 {
			return
		}
	}
	t.Error("none of the changes was applied")
}
