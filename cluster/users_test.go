package cluster

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
	"github.com/manykv/manykv/transport/pki"
)

// as returns a client for the given nodes, with a certificate for a name.
func (c *testCluster) as(name string, through bool, nodes ...int) *client.Client {
	c.t.Helper()
	certs := filepath.Join(c.Dir, "certs")
	cfg := c.ClientConfig(nodes...)
	cfg.CertFile, cfg.KeyFile = filepath.Join(certs, name+".crt"), filepath.Join(certs, name+".key")
	cfg.Through = through
	return c.Client(cfg)
}

func may(role kv.Role, bucket string) kv.Grants { return kv.Grants{{Role: role, Bucket: bucket}} }

// startUsers starts a cluster whose last node has no replica of the meta group, and creates
// certificates for names.
func startUsers(t testing.TB, names ...string) *testCluster {
	t.Helper()
	c := startCluster(t, 4)
	for _, name := range names {
		testkit.Must(t, pki.IssueClient(filepath.Join(c.Dir, "certs"), name))
	}
	testkit.Eventually(t, func() string { return c.versions(codec.NewestVersion) })
	return c
}

// inForce checks that all nodes apply a change to users as soon as it is acknowledged. check gets a client of each
// node, and returns what is wrong.
func (c *testCluster) inForce(clients []*client.Client, what string, check func(cl *client.Client) string) {
	c.t.Helper()
	for i, cl := range clients {
		if wrong := check(cl); wrong != "" {
			c.t.Fatalf("%s, through n%d: %s", what, i+1, wrong)
		}
	}
}

func TestUsers(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c := startUsers(t, "root", "ann", "eve")
		free := c.Client(c.ClientConfig())
		for _, name := range []string{"files", "team-a", "old"} {
			testkit.Must(t, bucket(t, free, name).Set(t.Context(), "k", []byte(name)))
		}
		if users, err := free.Users(t.Context()); err != nil || len(users) > 0 {
			t.Errorf("the users are %v, %v, want none", users, err)
		}
		ann := client.NewUser{Name: "ann", Grants: may(kv.RoleWrite, "*")}
		if err := second(free.AddUser(t.Context(), ann)); !errors.Is(err, kv.ErrInvalid) {
			t.Errorf("a first user who cannot add others: %v", err)
		}

		secret, err := free.AddUser(t.Context(), client.NewUser{Name: "root", Grants: may(kv.RoleAdmin, "*")})
		if err != nil || secret != "" {
			t.Fatalf("root has the secret %q, %v, want none", secret, err)
		}
		root := c.as("root", false)
		var anns, frees []*client.Client
		for i := range c.Nodes {
			anns, frees = append(anns, c.as("ann", true, i)), append(frees, c.as("client", true, i))
		}
		c.inForce(frees, "the first user", func(cl *client.Client) string {
			if _, err := cl.ListBuckets(t.Context()); !errors.Is(err, kv.ErrAccessDenied) {
				return fmt.Sprintf("an unknown user lists the buckets: %v", err)
			}
			return ""
		})
		testkit.Must(t, second(root.AddUser(t.Context(), client.NewUser{Name: "ann", Grants: kv.Grants{{Role: kv.RoleRead, Bucket: "files"}, {Role: kv.RoleWrite, Bucket: "team-*"}}})))
		c.inForce(anns, "a second user", func(cl *client.Client) string {
			if names, err := cl.ListBuckets(t.Context()); err != nil || !slices.Equal(names, []string{"files", "team-a"}) {
				return fmt.Sprintf("ann sees %v, %v", names, err)
			}
			return ""
		})
		for i, cl := range append(anns, c.as("ann", false)) {
			step(t, fmt.Sprintf("client %d", i+1), func(t *testing.T) { c.checkAnn(t, cl, free) })
		}

		// A user's open buckets follow changes to the user.
		var open []*client.Bucket
		for _, cl := range anns {
			b, err := cl.Bucket(t.Context(), "team-a")
			testkit.Must(t, err)
			open = append(open, b)
		}
		of := func(cl *client.Client) *client.Bucket { return open[slices.Index(anns, cl)] }
		testkit.Must(t, second(root.SetUser(t.Context(), "ann", client.UserChange{Grants: may(kv.RoleRead, "team-a")})))
		c.inForce(anns, "another role", func(cl *client.Client) string {
			if err := of(cl).Set(t.Context(), "k", nil); !errors.Is(err, kv.ErrAccessDenied) {
				return fmt.Sprintf("ann writes: %v", err)
			}
			return ""
		})
		for _, b := range open {
			_, _, err := b.Get(t.Context(), "k")
			testkit.Must(t, err)
		}
		watched, err := root.Bucket(t.Context(), "team-a")
		testkit.Must(t, err)
		watch := watchAs(t, watched, open[3])
		testkit.Must(t, root.RemoveUser(t.Context(), "ann"))
		c.inForce(anns, "a user less", func(cl *client.Client) string {
			if _, _, err := of(cl).Get(t.Context(), "k"); !errors.Is(err, kv.ErrAccessDenied) {
				return fmt.Sprintf("ann reads: %v", err)
			}
			return ""
		})
		testkit.Must(t, watched.Set(t.Context(), "secret", nil))
		last := <-watch
		for last.err == nil && last.event.Key == "watched" { // events from before the change
			last = <-watch
		}
		if !errors.Is(last.err, kv.ErrAccessDenied) {
			t.Errorf("ann's watch tells %+v, %v, want %v", last.event, last.err, kv.ErrAccessDenied)
		}
		if err := root.RemoveUser(t.Context(), "root"); !errors.Is(err, kv.ErrInvalid) {
			t.Errorf("removed the last admin: %v", err)
		}
		if users, err := root.Users(t.Context()); err != nil || len(users) != 1 || users[0].Name != "root" {
			t.Errorf("the users are %v, %v, want root", users, err)
		}
	})
}

// seen is a result of a watch.
type seen struct {
	event client.Event
	err   error
}

// watchAs watches a bucket as one client, and waits until the watch reports a change by another.
func watchAs(t *testing.T, writer, reader *client.Bucket) <-chan seen {
	t.Helper()
	all := make(chan seen)
	go func() {
		for event, err := range reader.Watch(t.Context(), client.WatchOptions{}) {
			select {
			case all <- seen{event, err}:
			case <-t.Context().Done():
				return
			}
		}
	}()
	for i := 0; ; i++ {
		testkit.Must(t, writer.Set(t.Context(), "watched", fmt.Append(nil, i)))
		select {
		case first := <-all:
			testkit.Must(t, first.err)
			return all
		case <-time.After(100 * time.Millisecond):
		}
	}
}

// checkAnn checks what a user who may read "files" and write "team-…" can and cannot do.
func (c *testCluster) checkAnn(t *testing.T, ann, stranger *client.Client) {
	ctx := t.Context()
	files, err := ann.Bucket(ctx, "files")
	testkit.Must(t, err)
	team, err := ann.Bucket(ctx, "team-a")
	testkit.Must(t, err)
	if value, _, err := files.Get(ctx, "k"); err != nil || string(value) != "files" {
		t.Errorf("read %q, %v", value, err)
	}
	testkit.Must(t, team.SetMany(ctx, somePairs(50, "ann's")))
	_, err = team.Increment(ctx, "n", 1)
	testkit.Must(t, err)
	_, err = files.Exists(ctx, "k")
	testkit.Must(t, err)
	_, err = files.Count(ctx, "k")
	testkit.Must(t, err)

	for what, do := range map[string]func() error{
		"set":            func() error { return files.Set(ctx, "k", nil) },
		"set for":        func() error { return files.Expiring(time.Hour).Set(ctx, "k", nil) },
		"delete":         func() error { return files.DeleteMany(ctx, []string{"k"}) },
		"increment":      func() error { _, err := files.Increment(ctx, "n", 1); return err },
		"swap":           func() error { _, err := files.CompareAndSwap(ctx, "k", 0, nil); return err },
		"open":           func() error { _, err := ann.Bucket(ctx, "old"); return err },
		"open none":      func() error { _, err := ann.Bucket(ctx, "never there"); return err },
		"create":         func() error { return ann.CreateBucket(ctx, "team-b") },
		"create others":  func() error { return ann.CreateBucket(ctx, "old") },
		"drop":           func() error { return ann.DeleteBucket(ctx, "team-a") },
		"order":          func() error { return ann.SetOrdered(ctx, "team-a", true) },
		"create ordered": func() error { return ann.CreateBucketWith(ctx, "team-b", kv.BucketOptions{Ordered: true}) },
		"info of others": func() error { _, err := ann.BucketInfo(ctx, "old"); return err },
		"users":          func() error { _, err := ann.Users(ctx); return err },
		"become admin": func() error {
			_, err := ann.SetUser(ctx, "ann", client.UserChange{Grants: may(kv.RoleAdmin, "*")})
			return err
		},
		"nodes":      func() error { return ann.RemoveNode(ctx, "n1") },
		"a stranger": func() error { _, err := stranger.Bucket(ctx, "files"); return err },
	} {
		if err := do(); !errors.Is(err, kv.ErrAccessDenied) || errors.Is(err, kv.ErrUnknown) || strings.Contains(err.Error(), "exist") {
			t.Errorf("%s: %v, want %v", what, err, kv.ErrAccessDenied)
		}
	}
	if _, _, _, _, err := ann.Hash(ctx, "n1", 1); err == nil {
		t.Error("ann gets the hash of a shard")
	}
	if _, err := ann.Status(ctx); err != nil {
		t.Errorf("status: %v", err)
	}
}

// TestEveryMethodIsChecked fails if a new call has no access check.
func TestEveryMethodIsChecked(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c := newCluster(t, 1, func(_ int, cfg *Config) { cfg.Join = nil })
		c.Start(0)
		n := c.Nodes[0]
		testkit.Eventually(t, func() string { return c.versions(codec.NewestVersion) })
		root := c.Client(c.ClientConfig())
		_, err := root.AddUser(t.Context(), client.NewUser{Name: "client", Grants: may(kv.RoleAdmin, "*")})
		testkit.Must(t, err)
		eve := n.trans.Self()
		eve.Role, eve.Name = "client", "eve"
		requests := map[byte][]byte{
			wire.MethodParts:          (&wire.Request{Op: wire.OpGet, Bucket: 1, Parts: []wire.Part{{Shard: 1}}}).Append(nil),
			wire.MethodBatch:          (&wire.BatchRequest{Op: wire.OpGet, Bucket: 1}).Append(nil),
			wire.MethodBuckets:        wire.BucketRequest{Op: wire.ClientNew}.Append(nil),
			wire.MethodForwardBuckets: wire.BucketRequest{Op: wire.BucketList}.Append(nil),
			wire.MethodNodes:          wire.NodeRequest{Op: wire.NodeRemove, Node: "n1"}.Append(nil),
			wire.MethodHash:           wire.AppendShardRequest(nil, sharding.Meta),
			wire.MethodCheck:          {wire.Version},
			wire.MethodSplit:          wire.AppendShardRequest(nil, 1),
			wire.MethodUsers:          wire.UserRequest{Op: wire.UserList}.Append(nil),
			wire.MethodBackup:         (&wire.BackupRequest{Op: wire.BackupCatalogue}).Append(nil),
			wire.MethodAudit:          wire.AuditRequest{Op: wire.AuditRecent}.Append(nil),
			wire.MethodTop:            {wire.Version}, // the user is checked before the request is read
		}
		requests[wire.MethodWatch] = (&wire.WatchRequest{Bucket: 1, Parts: []wire.WatchPart{{Shard: 1}}}).Append(nil)
		requests[wire.MethodRelay] = wire.RelayRequest{Node: "n1", Method: wire.MethodUsers, Request: requests[wire.MethodUsers]}.Append(nil)
		requests[wire.MethodRead] = wire.AppendRead(kv.Stale, wire.MethodParts, requests[wire.MethodParts])
		requests[wire.MethodList] = (&wire.FilteredRequest{Method: wire.MethodBatch, Inner: requests[wire.MethodBatch]}).Append(nil)
		for method := byte(1); method < wire.MethodCount; method++ {
			if method == wire.MethodMap || method == wire.MethodStatus || method == wire.MethodHealth {
				continue
			}
			answer, err := n.handle(t.Context(), eve, method, requests[method])
			if text := string(answer) + fmt.Sprint(err); requests[method] == nil || !strings.Contains(text, `the cluster has no user "eve"`) {
				t.Errorf("method %d of an unknown user: %q, %v, want a refusal", method, answer, err)
			}
		}
		if _, err := n.handle(t.Context(), eve, wire.MethodCount, nil); err == nil || !strings.Contains(err.Error(), wire.NoSuchMethod) {
			t.Errorf("a method of the future: %v", err)
		}
	})
}

func TestASnapshotNeedsTheRightToReadItsBucket(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c := startUsers(t, "root", "ann")
		free := c.Client(c.ClientConfig())
		for _, name := range []string{"files", "secret"} {
			b, err := free.EnsureBucket(t.Context(), name, kv.BucketOptions{OneSlot: true})
			testkit.Must(t, err)
			testkit.Must(t, b.Set(t.Context(), name, nil))
		}
		open := func(through bool, name string) *client.Bucket {
			b, err := c.as("ann", through).Bucket(t.Context(), name)
			testkit.Must(t, err)
			return b
		}
		opened := open(false, "secret") // while there are no users
		root := c.as("root", false)
		for _, user := range []client.NewUser{{Name: "root", Grants: may(kv.RoleAdmin, "*")}, {Name: "ann", Grants: may(kv.RoleRead, "files")}} {
			testkit.Must(t, second(root.AddUser(t.Context(), user)))
		}

		read := func(b *client.Bucket) (keys []string, err error) {
			for page, failure := range b.Snapshot(t.Context(), kv.Range{}, 0) {
				keys, err = append(keys, page.Keys...), failure
			}
			return keys, err
		}
		for _, through := range []bool{false, true} {
			if keys, err := read(open(through, "files")); err != nil || !slices.Equal(keys, []string{"files"}) {
				t.Errorf("got %v, %v, want the bucket's only key", keys, err)
			}
		}
		if keys, err := read(opened); !errors.Is(err, kv.ErrAccessDenied) {
			t.Errorf("got %v, %v, want access denied", keys, err)
		}
	})
}
