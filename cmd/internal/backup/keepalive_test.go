package backup

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/sharding"
)

const expiringPairs = 20

// expiringCluster has one shard, whose scans end after two idle minutes, as on a node.
type expiringCluster struct {
	fake
	value    []byte
	read     int
	lastRead time.Time
}

func (*expiringCluster) Nodes(context.Context) (*sharding.Map, error) {
	return &sharding.Map{Cluster: 1, Groups: []sharding.Group{{Shard: 1}}}, nil
}

func (c *expiringCluster) scan(context.Context, *sharding.Map, sharding.Shard) (scan, error) {
	c.scans++
	c.read = 0
	c.lastRead = time.Now()
	return c, nil
}

func (*expiringCluster) Index() uint64         { return 1 }
func (*expiringCluster) Node() sharding.NodeID { return "" }
func (*expiringCluster) Close()                {}

func (c *expiringCluster) Next(context.Context, int) ([]client.ScannedPair, error) {
	switch {
	case c.read == expiringPairs:
		return nil, nil
	case time.Since(c.lastRead) >= 2*time.Minute:
		return nil, client.ErrScanGone
	}
	c.read++
	c.lastRead = time.Now()
	return []client.ScannedPair{{Bucket: 1, Key: fmt.Append(nil, c.read), Value: c.value}}, nil
}

// stallingWriter blocks for minutes in its third write.
type stallingWriter struct{ writes int }

func (w *stallingWriter) Write(p []byte) (int, error) {
	w.writes++
	if w.writes == 3 {
		time.Sleep(9 * time.Minute)
	}
	return len(p), nil
}

func TestAScanSurvivesAStalledTarget(t *testing.T) {
	// Large values are not all read ahead, so their shard is read again.
	for valueBytes, wantScans := range map[int]int{10: 1, maxAheadBytes / 8: 2} {
		synctest.Test(t, func(t *testing.T) {
			from := &expiringCluster{value: make([]byte, valueBytes)}
			m, err := Config{}.withDefaults().make(t.Context(), from, &stallingWriter{}, nil)
			testkit.Must(t, err)
			if pairs, _ := m.Pairs(); pairs != expiringPairs || from.scans != wantScans {
				t.Errorf("got %d pairs in %d scans, want %d in %d", pairs, from.scans, expiringPairs, wantScans)
			}
		})
	}
}
