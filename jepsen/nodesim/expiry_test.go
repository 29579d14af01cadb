package nodesim

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
)

// Random runs end before long TTLs do.
func TestLongTTLsRunOutAfterASplitAndAFailover(t *testing.T) {
	testkit.Slow(t)
	Run(t, Config{Shards: 1}, func(t *testing.T, c *Cluster) {
		w := c.StartWorkload(1)
		w.UseTTLs(rand.New(rand.NewPCG(1, 0)))
		_, err := c.Admin.SplitShard(t.Context(), 1)
		c.Must(err)
		c.AwaitHealthy()
		leader := c.Leader(1)
		leader.Kill()
		w.AwaitServing()
		leader.Start()
		time.Sleep(longTTL)
		w.Finish()
	})
}

func TestReadsOfExpiringPairsAreChecked(t *testing.T) {
	at := func(second int) time.Time { return time.Unix(int64(second), 0) }
	extend := kv.Change{Do: kv.ChangeTTL, TTL: time.Hour}
	set := kv.Change{Do: kv.ChangeSet, Value: []byte("new"), TTL: time.Second}
	for _, s := range []struct {
		name    string
		change  kv.Change
		second  int // when the change is made; the old TTL ends at 10
		unknown bool
		reads   []string // at second 20; only the last is wrong
	}{
		{"extended in time", extend, 5, false, []string{""}},
		{"extended late", extend, 15, false, []string{"old", ""}},
		{"extended too late", extend, 15, false, []string{"", "old"}},
		{"perhaps extended", extend, 5, true, []string{"old", "", "old"}},
		{"TTL removed", kv.Change{Do: kv.ChangeTTL}, 5, false, []string{"old", ""}},
		{"deleted", kv.Change{Do: kv.ChangeDelete}, 5, false, []string{"old"}},
		{"perhaps set", set, 5, true, []string{"old", "", "new", "", "new"}},
	} {
		p := &expiringPair{value: "old", safeUntil: at(10)}
		p.pending = p.after(s.change, at(s.second), at(s.second))
		if !s.unknown {
			p = p.pending
		}
		for i, value := range s.reads {
			if err, wrong := p.observe(value, at(20)), i == len(s.reads)-1; (err != nil) != wrong {
				t.Errorf("%s, read %d: got %v, want an error: %t", s.name, i, err, wrong)
			}
		}
	}
}
