package oldbackup

import (
	"context"
	"errors"
	"maps"
	"slices"
	"testing"

	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/bucketid"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// cluster has the nodes n1 and n2, which lead the shards 1 and 2, and n3, which leads the meta group.
type cluster struct {
	t       *testing.T
	nodes   map[sharding.NodeID]*Guard // nil for a node that is down
	handles map[string]uint64
}

func newCluster(t *testing.T) *cluster {
	c := &cluster{t: t, nodes: make(map[sharding.NodeID]*Guard), handles: map[string]uint64{"prices": bucketid.Handle(1, 2)}}
	open := func(_ context.Context, name string) (uint64, error) { return c.handles[name], nil }
	for _, node := range []sharding.NodeID{"n1", "n2", "n3"} {
		c.nodes[node] = New(Config{Buckets: c.buckets, OpenBucket: open, Peers: c, Alive: func(sharding.NodeID) bool { return true }})
	}
	return c
}

func (c *cluster) Known() []sharding.NodeID { return slices.Collect(maps.Keys(c.nodes)) }

func (c *cluster) Call(_ context.Context, node sharding.NodeID, method byte, request []byte) ([]byte, error) {
	if c.nodes[node] == nil {
		return nil, kv.ErrUnavailable
	}
	if method == peer.MethodOldFollower {
		return c.nodes[node].ServeFollowed(), nil
	}
	return c.nodes[node].ServeReports(request)
}

func (c *cluster) buckets(context.Context) (all []wire.StoredBucket, _ error) {
	for name, handle := range c.handles {
		all = append(all, wire.StoredBucket{Name: name, ID: bucketid.Of(handle)})
	}
	return all, nil
}

func (c *cluster) replace() { c.handles["prices"]++ }

// program is an older program with its connections.
type program struct {
	*cluster
	user   string
	closed chan struct{}
}

func (c *cluster) start(user string) *program { return &program{c, user, make(chan struct{})} }

func (p *program) disconnect() {
	close(p.closed)
	p.closed = make(chan struct{})
}

func (p *program) send(node sharding.NodeID, q wire.BackupRequest) error {
	answer, err := p.nodes[node].Serve(p.t.Context(), Caller{p.user, p.closed}, q.Append(nil), func() ([]byte, error) {
		buckets, err := p.buckets(p.t.Context())
		return (&wire.BackupAnswer{Buckets: buckets}).Append(nil), err
	})
	testkit.Must(p.t, err)
	a, err := wire.DecodeBackupAnswer(answer)
	testkit.Must(p.t, err)
	return a.Code.Err(a.Detail)
}

func (p *program) scan(shards ...sharding.Shard) {
	for _, s := range shards {
		testkit.Must(p.t, p.send([]sharding.NodeID{1: "n1", 2: "n2"}[s], wire.BackupRequest{Op: wire.BackupBegin, Shard: s}))
	}
}

func (p *program) finish() error { return p.send("n3", wire.BackupRequest{Op: wire.BackupCatalogue}) }

func TestOnlySingleBackupsThatOverlapASwitchFail(t *testing.T) {
	for name, test := range map[string]struct {
		run  func(p *program)
		want error
	}{
		"no switch": {func(p *program) {
			p.replace()
			p.scan(1, 2)
		}, nil},
		"between scans": {func(p *program) {
			p.scan(1)
			p.replace()
			p.scan(2)
		}, kv.ErrInvalid},
		"after the last scan": {func(p *program) {
			p.scan(1, 2)
			p.replace()
		}, kv.ErrInvalid},
		"a load to a free name": {func(p *program) {
			p.scan(1, 2)
			p.handles["new"] = bucketid.Handle(9, 2)
		}, kv.ErrInvalid},
		"a new bucket": {func(p *program) {
			p.scan(1, 2)
			p.handles["new"] = bucketid.Handle(9, 1)
		}, nil},
		"a deleted bucket": {func(p *program) {
			p.scan(1, 2)
			delete(p.handles, "prices")
		}, nil},
		"a repeated request": {func(p *program) {
			p.scan(1, 2)
			p.replace()
			p.finish()
		}, kv.ErrInvalid},
		"a node is down": {func(p *program) {
			p.scan(1, 2)
			p.nodes["n1"] = nil
		}, nil},
		"a switch and a failure": {func(p *program) {
			p.scan(1, 2)
			p.replace()
			p.nodes["n1"] = nil
		}, kv.ErrInvalid},
		"a network fault": {func(p *program) {
			p.scan(1)
			p.disconnect()
			p.replace()
			p.scan(2)
		}, kv.ErrInvalid},
		"after a killed backup": {func(p *program) {
			p.scan(1)
			p.disconnect()
			p.replace()
			p.scan(1, 2)
		}, nil},
		"after a failed backup": {func(p *program) {
			p.scan(1, 2)
			p.replace()
			p.finish()
			p.disconnect()
			p.scan(2)
		}, nil},
		"a later restore": {func(p *program) {
			p.scan(1)
			p.disconnect()
			p.replace()
		}, nil},
		"another user's backup": {func(p *program) {
			p.start("other").scan(1)
			p.replace()
			p.scan(1, 2)
		}, nil},
		"beside a continuous backup": {func(p *program) {
			follower := p.start(p.user)
			follower.scan(1)
			follower.send("n1", wire.BackupRequest{Op: wire.BackupKeep})
			p.replace()
			testkit.Must(p.t, follower.finish())
			p.scan(1, 2)
		}, nil},
	} {
		p := newCluster(t).start("backup")
		test.run(p)
		if err := p.finish(); !errors.Is(err, test.want) {
			t.Errorf("%s: got %v, want %v", name, err, test.want)
		}
	}
}

func TestRecordsAreLimited(t *testing.T) {
	p := newCluster(t).start("backup")
	for range 2 * maxRecords {
		p.scan(1)
		p.disconnect()
	}
	if got := len(p.nodes["n1"].records); got != maxRecords {
		t.Errorf("got %d records, want %d", got, maxRecords)
	}
}
