package cluster

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/manykv/manykv/cluster/internal/access"
	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/cluster/internal/traffic"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/bucketid"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
	"github.com/manykv/manykv/transport"
	"github.com/manykv/manykv/transport/certs"
)

// Traffic is counted on the node where a client enters the cluster. Only that node knows the user, because gateways
// merge the calls of their clients.

const (
	// reportWait is how long Top waits for a node.
	reportWait = time.Second
	// reportAgePerNode makes large clusters collect reports less often than every second, as each node may ask all others.
	reportAgePerNode = 100 * time.Millisecond
	// maxTrafficNames limits the cached names of buckets to some MiB.
	maxTrafficNames = 10_000
	// plainNameAge is how long the name of a plain bucket ID is cached. Unlike that of a handle, it changes with a rename.
	plainNameAge = 3 * time.Second
)

// trafficState is what a node keeps for Top.
type trafficState struct {
	sampler *traffic.Sampler
	storage *traffic.Storage
	cluster traffic.Cache         // the merged reports of all nodes
	names   map[uint64]cachedName // of buckets, by handle; only for sampleTraffic
}

type cachedName struct {
	name  string
	found time.Time
}

func (n *Node) openTraffic() {
	n.traffic.sampler = traffic.NewSampler()
	n.traffic.names = make(map[uint64]cachedName)
	n.traffic.storage = traffic.NewStorage()
	n.background(n.sampleTraffic)
}

// sampleTraffic advances the sampler until ctx ends.
func (n *Node) sampleTraffic(ctx context.Context) {
	select {
	case <-n.opened:
	case <-ctx.Done():
		return
	}
	last := time.Now()
	for range wait.Every(ctx, traffic.Interval) {
		now := time.Now()
		naming, cancel := context.WithTimeout(ctx, traffic.Interval/2)
		name := func(id uint64) string { return n.trafficName(naming, id) }
		n.traffic.sampler.Advance(now.Sub(last), name)
		n.sampleStorage(now.Sub(last), name)
		cancel()
		last = now
	}
}

// sampleStorage notes how this node's replicas have served each bucket.
func (n *Node) sampleStorage(elapsed time.Duration, bucketName func(id uint64) string) {
	reads := make(map[uint64]traffic.Counts)
	for _, b := range n.store.CacheReport().Buckets {
		reads[b.Bucket] = traffic.Counts{Reads: float64(b.Hits + b.Misses), Misses: float64(b.Misses)}
	}
	n.traffic.storage.AddReads(elapsed, reads, bucketName)

	var held []kv.HeldBack
	for _, b := range n.replicas.Writes.HeldBack() {
		held = append(held, kv.HeldBack{Bucket: bucketName(b.Bucket), Nodes: []string{string(n.self.Name)}, Bytes: b.Rate, Waiting: b.Share})
	}
	n.traffic.storage.SetHeldBack(held)
}

// trafficName returns the name of a bucket, or "" if it is unknown for now.
func (n *Node) trafficName(ctx context.Context, id uint64) string {
	names := n.traffic.names
	cached, known := names[id]
	current := known && (bucketid.Generation(id) > 0 || time.Since(cached.found) < plainNameAge)
	if current || ctx.Err() != nil {
		return cached.name
	}
	name, err := n.catalog.BucketName(id)
	if err == nil && name == "" {
		name, err = n.peers.AskLeader(ctx, sharding.Meta, peer.MethodBucketName, peer.AppendLeaderRequest(nil, sharding.Meta, id))
	}
	if err != nil || name == "" {
		return cached.name
	}
	if len(names) >= maxTrafficNames {
		clear(names)
	}
	names[id] = cachedName{name, time.Now()}
	return name
}

// CountKey notes that a gateway's client has read or written a key. valueBytes is the size of its value. The node
// keeps only a sample, so most calls cost about 20 ns.
func (n *Node) CountKey(user, bucket, key string, write bool, valueBytes int) {
	n.traffic.sampler.Count(traffic.Access{User: user, Bucket: bucket, Write: write, ValueBytes: valueBytes}, key)
}

// countCall counts the keys of a call that this node has served.
func (n *Node) countCall(ctx context.Context, from certs.Identity, method byte, request, answer []byte) {
	if method != wire.MethodParts && method != wire.MethodBatch && method != wire.MethodRead {
		return
	}
	if from.Role == certs.RoleNode {
		if _, isNode := transport.CallerAddr(ctx); isNode { // otherwise a program with a node's certificate
			return
		}
	}
	n.traffic.sampler.CountCall(access.UserOf(from.Role, from.Name), method, request, answer)
}

// Top returns what clients are doing in the whole cluster, with at most rows rows in each list. If bucket is not
// empty, it describes only that bucket. It omits the buckets for which mayRead returns false.
//
// It waits up to a second for other nodes. Calls within a second share one sample.
func (n *Node) Top(ctx context.Context, bucket string, rows int, mayRead func(bucket string) bool) (kv.Top, error) {
	nodes := n.peers.Known()
	if len(nodes) == 0 {
		return kv.Top{}, fmt.Errorf("%w: node %s is not a member of a cluster yet", kv.ErrUnavailable, n.self.Name)
	}
	maxAge := max(traffic.Interval, time.Duration(len(nodes))*reportAgePerNode)
	report := n.traffic.cluster.Get(maxAge, func() traffic.Report { return n.collectTraffic(nodes) })
	return report.Top(rows, func(name string) bool { return (bucket == "" || name == bucket) && mayRead(name) }), ctx.Err()
}

// collectTraffic asks nodes for their reports. It ignores the caller's deadline, because other callers share the result.
func (n *Node) collectTraffic(nodes []sharding.NodeID) traffic.Report {
	ctx, cancel := context.WithTimeout(n.ctx, reportWait)
	defer cancel()
	reports := make([]traffic.Report, len(nodes))
	wait.Each(slices.All(nodes), func(i int, node sharding.NodeID) {
		answer, err := n.peers.Call(ctx, node, wire.MethodTop, nil)
		if err == nil {
			err = json.Unmarshal(answer, &reports[i])
		}
		if err != nil {
			reports[i] = traffic.Report{Missing: []string{string(node)}}
		}
	})
	return traffic.Merge(reports)
}

// serveTop serves wire.MethodTop.
func (n *Node) serveTop(ctx context.Context, from certs.Identity, request []byte) ([]byte, error) {
	if from.Role == certs.RoleNode && len(request) == 0 {
		report := n.traffic.sampler.Report()
		report.Cache = n.traffic.storage.RecentReads()
		report.HeldBack = n.traffic.storage.HeldBack()
		return json.Marshal(report)
	}
	q, err := wire.DecodeTopRequest(request)
	if err != nil {
		return nil, err
	}
	mayRead := func(string) bool { return true }
	if from.Role != certs.RoleNode {
		account, err := n.access.Admit(ctx, from.Name, wire.MethodTop, request)
		if err != nil {
			return access.Refuse(wire.MethodTop, request, err)
		}
		mayRead = func(bucket string) bool { return account == nil || account.Grants.Allow(kv.RoleRead, bucket) }
	}
	top, err := n.Top(ctx, q.Bucket, int(min(q.Rows, kv.MaxTopRows)), mayRead)
	if err != nil {
		return nil, err
	}
	return json.Marshal(top)
}
