package backup

import (
	"context"
	"fmt"
	"io"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/sharding"
)

// distantCluster has four shards for each node, and takes a while for each page.
type distantCluster struct {
	nodes     int
	leaders   int           // how many of the nodes lead, whatever the map says
	pageTime  time.Duration // for a page from a node
	writeTime time.Duration // for a page to the target, one at a time
	rate      int

	mu                sync.Mutex // guards the fields below
	open              int
	byNode            map[sharding.NodeID]int
	peak, peakOnANode int
}

func testNode(i int) sharding.NodeID { return sharding.NodeID(fmt.Sprint("n", i)) }

func testGroups(nodes int) (groups []sharding.Group) {
	for i := range 4 * nodes {
		groups = append(groups, sharding.Group{Shard: sharding.Shard(i + 1), Replicas: []sharding.NodeID{testNode(i / 4)}})
	}
	return groups
}

func (c *distantCluster) count(node sharding.NodeID, change int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.open += change
	c.byNode[node] += change
	c.peak = max(c.peak, c.open)
	c.peakOnANode = max(c.peakOnANode, c.byNode[node])
}

// backUp runs the queue with scans that only count their pages, and returns the speed in MiB/s.
func (c *distantCluster) backUp(t *testing.T) int {
	const pages = 1000
	c.byNode = make(map[sharding.NodeID]int)
	groups := testGroups(c.nodes)
	m := &backupRun{to: new(writer), queue: newScanQueue(groups), pace: Config{Rate: c.rate}.limiter(countNodes(groups))}
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	go m.adjustScans(ctx)
	target := make(chan struct{}, 1)
	began := time.Now()
	var shards sync.WaitGroup
	for i := range groups {
		shards.Go(func() {
			node := testNode(i / 4 % c.leaders)
			for m.queue.await(ctx, i) == nil && !m.queue.locate(i, node) {
				m.queue.requeue(i)
			}
			defer m.queue.finish(i)
			c.count(node, 1)
			defer c.count(node, -1)
			for range pages {
				time.Sleep(c.pageTime)
				arrived := time.Now()
				target <- struct{}{}
				time.Sleep(c.writeTime)
				<-target
				m.to.waited.Add(int64(time.Since(arrived)))
				m.bytes.Add(pageBytes)
				if err := m.wait(ctx, pageBytes); err != nil {
					t.Error(err)
				}
			}
		})
	}
	shards.Wait()
	return int(float64(len(groups)*pages) / time.Since(began).Seconds())
}

func TestScansFollowTheCluster(t *testing.T) {
	const near, far = 5 * time.Millisecond, 140 * time.Millisecond
	for _, c := range []struct {
		name               string
		processors         int
		cluster            *distantCluster
		minSpeed, maxSpeed int // MiB/s
		maxScans           int
	}{
		{"three near nodes", 16, &distantCluster{nodes: 3, leaders: 3, pageTime: near}, 31, 32, 2},
		{"three far nodes", 16, &distantCluster{nodes: 3, leaders: 3, pageTime: far}, 30, 32, 7},
		{"three far nodes with one leader", 16, &distantCluster{nodes: 3, leaders: 1, pageTime: far}, 25, 32, scansPerNode},
		{"12 near nodes", 16, &distantCluster{nodes: 12, leaders: 12, pageTime: near}, 120, 128, 2},
		{"48 far nodes", 16, &distantCluster{nodes: 48, leaders: 48, pageTime: far}, 300, 512, maxParallel},
		{"a small machine", 2, &distantCluster{nodes: 12, leaders: 12, pageTime: far}, 45, 58, 8},
		{"a set rate", 16, &distantCluster{nodes: 12, leaders: 12, pageTime: far, rate: 20 << 20}, 18, 20, 5},
		{"a slow target", 16, &distantCluster{nodes: 12, leaders: 12, pageTime: near, writeTime: 20 * time.Millisecond}, 49, 50, 2},
		{"slow nodes", 16, &distantCluster{nodes: 3, leaders: 3, pageTime: 500 * time.Millisecond}, 3, 4, 2},
		{"moved leaders", 16, &distantCluster{nodes: 12, leaders: 3, pageTime: far}, 70, 86, 12},
	} {
		t.Run(c.name, func(t *testing.T) {
			defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(c.processors))
			synctest.Test(t, func(t *testing.T) {
				speed := c.cluster.backUp(t)
				t.Logf("%d MiB/s with %d scans", speed, c.cluster.peak)
				if speed < c.minSpeed || speed > c.maxSpeed {
					t.Errorf("got %d MiB/s, want %d to %d", speed, c.minSpeed, c.maxSpeed)
				}
				if c.cluster.peak > c.maxScans || c.cluster.peakOnANode > scansPerNode {
					t.Errorf("got %d scans, and %d on one node, want at most %d and %d", c.cluster.peak, c.cluster.peakOnANode, c.maxScans, scansPerNode)
				}
			})
		})
	}
}

// twoLeaders is a map of three nodes, of which two lead all shards. Its scans return real pages.
type twoLeaders struct {
	fake
	distantCluster
	value []byte
}

func (c *twoLeaders) Nodes(context.Context) (*sharding.Map, error) {
	return &sharding.Map{Cluster: 1, Groups: testGroups(3)}, nil
}

func (c *twoLeaders) scan(_ context.Context, _ *sharding.Map, shard sharding.Shard) (scan, error) {
	return &distantScan{from: c, node: testNode(int(shard) % 2)}, nil
}

type distantScan struct {
	from  *twoLeaders
	node  sharding.NodeID
	pages int
}

const distantPages = 64

func (s *distantScan) Index() uint64         { return 1 }
func (s *distantScan) Node() sharding.NodeID { return s.node }
func (s *distantScan) Close()                {}

func (s *distantScan) Next(context.Context, int) ([]client.ScannedPair, error) {
	if s.pages == distantPages {
		return nil, nil
	}
	s.pages++
	s.from.count(s.node, 1)
	defer s.from.count(s.node, -1)
	time.Sleep(210 * time.Millisecond)
	return []client.ScannedPair{{Bucket: 1, Key: fmt.Append(nil, s.pages), Value: s.from.value}}, nil
}

func TestABackupReadsFourShardsOfEachLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		from := &twoLeaders{value: make([]byte, pageBytes)}
		from.byNode = make(map[sharding.NodeID]int)
		m, err := Config{}.withDefaults().make(t.Context(), from, io.Discard, nil)
		testkit.Must(t, err)
		if from.peak <= 4 || from.peakOnANode != 4 {
			t.Errorf("got %d scans, and %d on one node, want more than 4, and 4", from.peak, from.peakOnANode)
		}
		for i, s := range m.Shards {
			if int(s.Shard) != i+1 || s.Pairs != distantPages || s.Attempt != 0 {
				t.Errorf("got %+v, want shard %d with %d pairs from its first attempt", s, i+1, distantPages)
			}
		}
	})
}
