package access

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/fsm/catalogue"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
	"github.com/manykv/manykv/transport/certs"
)

// metaGroup is a meta group of one node. It implements the peers of other nodes, which ask it for
// the users.
type metaGroup struct {
	t         testing.TB
	catalogue *fsm.Catalogue
	control   *Checker
	applied   uint64
	cut       atomic.Bool // the group cannot be reached
	noQuorum  atomic.Bool // its node answers, but confirms nothing
}

// testDir is a node's data directory.
type testDir struct {
	users atomic.Bool
	used  atomic.Uint64
}

func newDir(users bool) *testDir {
	d := &testDir{}
	d.users.Store(users)
	return d
}

func (d *testDir) HasUsers() bool       { return d.users.Load() }
func (d *testDir) UsersVersion() uint64 { return d.used.Load() }

func (d *testDir) NoteUsers(version uint64) error {
	d.users.Store(true)
	d.used.Store(max(d.used.Load(), version))
	return nil
}

func newCatalogue(t testing.TB) *fsm.Catalogue {
	t.Helper()
	store, err := fsm.Open(fsm.Config{Dir: t.TempDir(), Fatal: func(err error) { t.Error(err) }})
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, store.Close()) })
	c, err := store.Catalogue()
	testkit.Must(t, err)
	return c
}

// newMetaGroup returns the meta group of a cluster with the newest format version and the buckets "files" and "old".
func newMetaGroup(t testing.TB) *metaGroup {
	t.Helper()
	g := &metaGroup{t: t, catalogue: newCatalogue(t)}
	first, err := sharding.Found(1, []sharding.Node{{ID: "n1", Storage: 1, Addr: "n1:7700"}}, 0, 0)
	testkit.Must(t, err)
	g.apply(catalogue.AppendInit(nil, first))
	for v := codec.FirstVersion + 1; v <= codec.NewestVersion; v++ {
		g.apply(catalogue.AppendRise(nil, v, first.Epoch))
	}
	g.apply(catalogue.AppendCreateBucket(nil, "files"))
	g.apply(catalogue.AppendCreateBucket(nil, "old"))
	g.control = New(g.config(g.catalogue, newDir(false)))
	return g
}

func (g *metaGroup) apply(command []byte) {
	g.t.Helper()
	g.applied++
	testkit.Must(g.t, g.catalogue.Apply([]fsm.Entry{{Index: g.applied, Term: 1, Command: command}})[0].Err)
}

// add adds a user whose secret is its name.
func (g *metaGroup) add(name string, role kv.Role, bucket string) {
	g.t.Helper()
	digest := sha256.Sum256([]byte(name))
	g.apply(catalogue.AppendAddUser(nil, name, digest[:], kv.Grants{{Role: role, Bucket: bucket}}))
}

// config returns the configuration of a node with its own catalogue, which is empty on all nodes
// except that of the group.
func (g *metaGroup) config(own *fsm.Catalogue, dir *testDir) Config {
	return Config{
		Catalogue: own, Peers: g, Dir: dir, Applied: dir, Fatal: func(err error) { g.t.Error(err) }, Logger: slog.New(slog.DiscardHandler),
		Controller: g, Replicas: fakeReplicas{}, Network: g,
	}
}

func (g *metaGroup) Confirmed(_ context.Context, read func() error) error {
	if g.noQuorum.Load() {
		return errors.New("no quorum")
	}
	return read()
}

func (g *metaGroup) Caller(s *tls.ConnectionState) (certs.Identity, error) {
	if s.ServerName == "" {
		return certs.Identity{}, errors.New("its CA was removed")
	}
	role, name, _ := strings.Cut(s.ServerName, "/")
	return certs.Identity{Role: certs.Role(role), Name: name}, nil
}

type fakeReplicas struct{ hasPairs bool }

func (f fakeReplicas) HasPairs(context.Context, uint64) bool { return f.hasPairs }
func (fakeReplicas) HearsMetaLeader() bool                   { return false }

// start starts a node without a replica of the group.
func (g *metaGroup) start(dir *testDir) (_ *Checker, stop func()) {
	return g.startWith(newCatalogue(g.t), dir)
}

func (g *metaGroup) startWith(own *fsm.Catalogue, dir *testDir) (_ *Checker, stop func()) {
	c := New(g.config(own, dir))
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { c.Run(ctx) })
	return c, func() {
		cancel()
		running.Wait()
	}
}

func (g *metaGroup) Map() *sharding.Map { return g.catalogue.Map() }

func (g *metaGroup) AskLeader(ctx context.Context, _ sharding.Shard, method byte, request []byte) (string, error) {
	switch {
	case g.cut.Load():
		return "", errors.New("no leader")
	case method == peer.MethodUserTable:
		return g.control.ServeTable(ctx, request)
	case method == peer.MethodBucketName:
		return g.control.ServeBucketName(ctx, request)
	}
	return "", fmt.Errorf("a call of method %d", method)
}

func (g *metaGroup) Call(ctx context.Context, _ sharding.NodeID, method byte, request []byte) ([]byte, error) {
	text, err := g.AskLeader(ctx, sharding.Meta, method, request)
	return peer.Reply{Text: text}.Append(nil), err
}

// mayList returns an error unless a user may list the buckets.
func mayList(c *Checker, user string) error {
	_, err := c.Admit(context.Background(), user, wire.MethodBuckets, wire.BucketRequest{Op: wire.BucketList}.Append(nil))
	return err
}
