package access

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/fsm/catalogue"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
	"github.com/manykv/manykv/transport"
)

// After a start, a node admits nobody based on a table that may be outdated, and does not wait
// forever for a newer one.
func TestUsersAfterAStart(t *testing.T) {
	for name, users := range map[string]bool{"without users": false, "with users": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				g := newMetaGroup(t)
				g.cut.Store(true)
				node, stop := g.start(newDir(users))
				defer stop()
				ctx, cancel := context.WithTimeout(t.Context(), usersGrace-time.Millisecond)
				defer cancel()
				if _, err := node.knownUsers(ctx); !errors.Is(err, kv.ErrUnavailable) {
					t.Errorf("before the leader has confirmed the users: %v, want %v", err, kv.ErrUnavailable)
				}
				time.Sleep(time.Hour)
				if err := mayList(node, "ann"); (err == nil) == users || users && !errors.Is(err, kv.ErrUnavailable) {
					t.Errorf("without the meta group: %v", err)
				}
				g.add("root", kv.RoleAdmin, kv.AllBuckets)
				g.cut.Store(false)
				time.Sleep(time.Second)
				if err := mayList(node, "ann"); !errors.Is(err, kv.ErrAccessDenied) {
					t.Errorf("with the meta group: %v, want %v", err, kv.ErrAccessDenied)
				}
			})
		})
	}
}

// A node whose own catalogue lags has learned of a new user from others. After a restart without a quorum, it does
// not return to its own table, but takes one from any node that is new enough.
func TestUsersNeverGoBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, lagging, dir := newMetaGroup(t), newMetaGroup(t), newDir(false)
		for _, group := range []*metaGroup{g, lagging} {
			group.add("root", kv.RoleAdmin, kv.AllBuckets)
		}
		g.add("ann", kv.RoleAdmin, kv.AllBuckets)
		node, stop := g.startWith(lagging.catalogue, dir)
		testkit.Must(t, mayList(node, "ann"))
		stop()

		g.cut.Store(true)
		g.noQuorum.Store(true)
		node, stop = g.startWith(lagging.catalogue, dir)
		defer stop()
		time.Sleep(time.Minute)
		if err := mayList(node, "root"); !errors.Is(err, kv.ErrUnavailable) {
			t.Errorf("with only an older table: %v, want %v", err, kv.ErrUnavailable)
		}
		g.cut.Store(false)
		testkit.Must(t, mayList(node, "ann"))
	})
}

// A change to users takes effect everywhere within a second, and a new user is admitted at once.
func TestChangesAreFollowed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newMetaGroup(t)
		g.add("root", kv.RoleAdmin, kv.AllBuckets)
		node, stop := g.start(newDir(false))
		defer stop()
		testkit.Must(t, mayList(node, "root"))
		g.add("ann", kv.RoleRead, "files")
		testkit.Must(t, mayList(node, "ann"))
		time.Sleep(usersTick / 2)
		g.apply(catalogue.AppendRemoveUser(nil, "ann", 0))
		time.Sleep(time.Second)
		g.cut.Store(true)
		if err := mayList(node, "ann"); !errors.Is(err, kv.ErrAccessDenied) {
			t.Errorf("a user that was removed a second ago: %v, want %v", err, kv.ErrAccessDenied)
		}
		if node.Denied() != 1 {
			t.Errorf("%d calls were refused, want 1", node.Denied())
		}
	})
}

func TestAnAnnouncedChangeAppliesAtOnce(t *testing.T) {
	for _, from := range []sharding.NodeID{"n1", "not-in-the-map"} {
		synctest.Test(t, func(t *testing.T) {
			g := newMetaGroup(t)
			node, stop := g.start(newDir(false))
			defer stop()
			testkit.Must(t, mayList(node, "eve"))
			synctest.Wait()
			g.add("root", kv.RoleAdmin, kv.AllBuckets)
			testkit.Must(t, node.ServeUsersChanged(t.Context(), from))
			if err := mayList(node, "eve"); !errors.Is(err, kv.ErrAccessDenied) {
				t.Errorf("after an announcement by %s: got %v, want %v", from, err, kv.ErrAccessDenied)
			}
		})
	}
}

// Requests name buckets by IDs, which may not belong to any bucket.
func TestRolesForBuckets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newMetaGroup(t)
		g.add("root", kv.RoleAdmin, kv.AllBuckets)
		g.add("ann", kv.RoleRead, "files")
		g.apply(catalogue.AppendCreateBucket(nil, "gone"))
		ids, err := g.catalogue.BucketIDs()
		testkit.Must(t, err)
		g.apply(catalogue.AppendDeleteBucket(nil, "gone", ids["gone"]))
		for _, group := range g.Map().Groups {
			g.apply(catalogue.AppendDropped(nil, ids["gone"], group.Shard))
		}
		g.apply(catalogue.AppendCreateBucket(nil, "gone"))
		node, stop := g.start(newDir(false))
		defer stop()
		admit := func(user string, op wire.Op, bucket uint64) error {
			request := (&wire.BatchRequest{Op: op, Bucket: bucket}).Append(nil)
			_, err := node.Admit(t.Context(), user, wire.MethodBatch, request)
			return err
		}
		const later = 1 << 20 // an ID that no bucket has yet
		for _, c := range []struct {
			user   string
			op     wire.Op
			bucket uint64
			want   error
		}{
			{"ann", wire.OpGet, ids["files"], nil},
			{"ann", wire.OpSet, ids["files"], kv.ErrAccessDenied},
			{"ann", wire.OpGet, ids["old"], kv.ErrAccessDenied},
			{"ann", wire.OpGet, ids["gone"], kv.ErrNoSuchStore},
			{"root", wire.OpSet, ids["old"], nil},
			{"root", wire.OpSet, ids["gone"], kv.ErrNoSuchStore},
			{"root", wire.OpSet, later, kv.ErrNoSuchStore},
		} {
			if err := admit(c.user, c.op, c.bucket); !errors.Is(err, c.want) {
				t.Errorf("%s, operation %v, bucket %d: %v, want %v", c.user, c.op, c.bucket, err, c.want)
			}
		}
		ann, err := node.Admit(t.Context(), "ann", wire.MethodBuckets, wire.BucketRequest{Op: wire.BucketList}.Append(nil))
		testkit.Must(t, err)
		b, err := Visible(ann, wire.BucketAnswer{Names: []string{"files", "old"}}.Append(nil))
		testkit.Must(t, err)
		if a, err := wire.DecodeBucketAnswer(b); err != nil || !slices.Equal(a.Names, []string{"files"}) {
			t.Errorf("ann sees %v, %v, want only files", a.Names, err)
		}
	})
}

// Clients of gateways have a secret, which is worthless once their user is removed or gets another
// one.
func TestAuthenticate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, ctx := newMetaGroup(t), t.Context()
		node, stop := g.start(newDir(false))
		defer stop()
		nobody := node.Anonymous()
		if _, err := node.Authenticate(ctx, "ann", "ann"); !errors.Is(err, ErrWrongSecret) || !nobody.May(kv.RoleAdmin, kv.AllBuckets) || nobody.Needs(kv.RoleWrite, "files") != nil {
			t.Errorf("without users: %v, and nobody may not do everything", err)
		}
		g.add("root", kv.RoleAdmin, kv.AllBuckets)
		g.add("ann", kv.RoleWrite, "files")
		g.apply(catalogue.AppendAddUser(nil, "certified", nil, kv.Grants{{Role: kv.RoleRead, Bucket: "files"}}))
		time.Sleep(time.Second)
		if nobody.May(kv.RoleRead, "files") || !errors.Is(nobody.Needs(kv.RoleRead, "files"), kv.ErrAccessDenied) {
			t.Error("nobody may read although there are users")
		}
		for _, c := range []struct{ name, secret string }{{"", ""}, {"", "ann"}, {"root", "ann"}, {"certified", ""}, {"certified", "ann"}, {"none", "ann"}} {
			if _, err := node.Authenticate(ctx, c.name, c.secret); !errors.Is(err, ErrWrongSecret) {
				t.Errorf("%q with the secret %q: %v, want %v", c.name, c.secret, err, ErrWrongSecret)
			}
		}
		for _, secret := range []string{"", "none"} {
			if _, err := node.AuthenticateSecret(ctx, secret); !errors.Is(err, ErrWrongSecret) {
				t.Errorf("the secret %q alone: %v, want %v", secret, err, ErrWrongSecret)
			}
		}
		alone, err := node.AuthenticateSecret(ctx, "ann")
		testkit.Must(t, err)
		ann, err := node.Authenticate(ctx, "ann", "ann")
		testkit.Must(t, err)
		if alone != ann {
			t.Error("the secret alone gives other rights than with its user's name")
		}
		checkRights(t, "ann", ann, kv.RoleWrite, "files")
		g.apply(catalogue.AppendSetUser(nil, "ann", catalogue.UserSecret, make([]byte, sha256.Size), nil))
		time.Sleep(time.Second)
		if _, err := node.AuthenticateSecret(ctx, "ann"); !errors.Is(err, ErrWrongSecret) || ann.May(kv.RoleRead, "files") {
			t.Errorf("the old secret is still good: %v", err)
		}
	})
}

// Clients that present a certificate to a gateway need no secret, as long as the CA is trusted.
func TestCertified(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newMetaGroup(t)
		g.add("root", kv.RoleAdmin, kv.AllBuckets)
		g.add("ann", kv.RoleWrite, "files")
		node, stop := g.start(newDir(false))
		defer stop()
		synctest.Wait()
		conn := &tls.ConnectionState{PeerCertificates: []*x509.Certificate{{}}, ServerName: "client/ann"}
		ann, err := node.Certified(conn)
		testkit.Must(t, err)
		checkRights(t, "ann", ann, kv.RoleWrite, "files")
		other, err := node.Certified(&tls.ConnectionState{PeerCertificates: []*x509.Certificate{{}}, ServerName: "node/n1"})
		testkit.Must(t, err)
		if !other.May(kv.RoleAdmin, kv.AllBuckets) || other.Needs(kv.RoleAdmin, kv.AllBuckets) != nil {
			t.Error("a node's certificate does not allow everything")
		}
		conn.ServerName = ""
		if ann.May(kv.RoleRead, "files") || !errors.Is(ann.Needs(kv.RoleRead, "files"), kv.ErrAccessDenied) {
			t.Error("a client keeps its rights although its CA was removed")
		}
	})
}

// checkRights checks that a client has a role for one bucket and no other rights.
func checkRights(t *testing.T, name string, c Client, role kv.Role, bucket string) {
	t.Helper()
	for _, want := range []struct {
		role   kv.Role
		bucket string
		may    bool
	}{{kv.RoleRead, bucket, true}, {role, bucket, true}, {kv.RoleAdmin, bucket, false}, {kv.RoleRead, "others", false}, {role, kv.AllBuckets, false}} {
		if c.May(want.role, want.bucket) != want.may || (c.Needs(want.role, want.bucket) == nil) != want.may {
			t.Errorf("%s: role %s for %s: %v, want %v", name, want.role, want.bucket, !want.may, want.may)
		}
	}
}

// BenchmarkAdmit measures what users add to each request: the check of a get-many and of a set-many of 100 × 256 B.
func BenchmarkAdmit(b *testing.B) {
	g := newMetaGroup(b)
	g.add("root", kv.RoleAdmin, kv.AllBuckets)
	id, _, err := g.catalogue.Bucket("files")
	testkit.Must(b, err)
	g.control.use(g.catalogue.Users(), true)
	pairs := make([]kv.Pair, 100)
	keys := make([]string, len(pairs))
	for i := range pairs {
		keys[i] = fmt.Sprintf("key-%05d", i)
		pairs[i] = kv.Pair{Key: keys[i], Value: make([]byte, 256)}
	}
	get := &wire.Request{Op: wire.OpGet, Bucket: id, Parts: []wire.Part{{Shard: 1, Keys: keys}}}
	set := &wire.Request{Op: wire.OpSet, Parts: []wire.Part{{Shard: 1, Commands: [][]byte{codec.AppendSet(nil, codec.Origin{}, id, pairs)}}}}
	for name, request := range map[string][]byte{"get": get.Append(nil), "set": set.Append(nil)} {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				if _, err := g.control.Admit(b.Context(), "root", wire.MethodParts, request); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

// A node that does not know the users yet must not tell clients that they lack access: they would give up.
func TestOnlyDenialsAreFinal(t *testing.T) {
	for why, want := range map[error]transport.Code{errNoUsers: transport.CodeRefused, unknownUser("ann"): transport.CodeDenied} {
		_, err := Refuse(wire.MethodHash, nil, why)
		if got, ok := errors.AsType[*transport.RemoteError](err); !ok || got.Code != want {
			t.Errorf("%v: got %v, want code %v", why, err, want)
		}
	}
}

func TestGatewayClientsWaitForTheUsersOnlyOnANewNode(t *testing.T) {
	for isNew, want := range map[bool]error{true: nil, false: kv.ErrUnavailable} {
		synctest.Test(t, func(t *testing.T) {
			g := newMetaGroup(t)
			cfg := g.config(newCatalogue(t), newDir(false))
			cfg.IsNew = isNew
			node := New(cfg)
			defer time.AfterFunc(maxUsersWait/2, func() { node.users.Store(g.catalogue.Users()) }).Stop()
			if err := node.Anonymous().Needs(kv.RoleRead, "files"); !errors.Is(err, want) {
				t.Errorf("new: %t: got %v, want %v", isNew, err, want)
			}
		})
	}
}
