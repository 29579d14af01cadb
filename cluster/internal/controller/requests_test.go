package controller

import (
	"context"
	"encoding/hex"
	"errors"
	"math"
	"testing"
	"testing/synctest"
	"time"

	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/fsm/catalogue"
	"github.com/manykv/manykv/internal/bucketid"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/transport/certs"
)

// buckets performs a bucket operation.
func (c *testCluster) buckets(of *Controller, q wire.BucketRequest) wire.BucketAnswer {
	c.t.Helper()
	b, err := of.ServeBuckets(c.t.Context(), q.Append(nil))
	testkit.Must(c.t, err)
	a, err := wire.DecodeBucketAnswer(b)
	testkit.Must(c.t, err)
	return a
}

// The deletion of a bucket waits for all shards, even under the next leader.
func TestBucketIsDeletedFromAllShards(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3)
		controller, stop := c.founded()
		if a := c.buckets(controller, wire.BucketRequest{Op: wire.BucketCreate, Name: "files"}); a.Status != wire.StatusServed {
			t.Fatalf("creating it: %+v", a)
		}
		id := bucketid.Of(c.buckets(controller, wire.BucketRequest{Op: wire.BucketOpen, Name: "files"}).ID)
		c.set(func() { c.leaderless = 2 })
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		err := controller.deleteBucket(ctx, "files", id)
		if left, _ := controller.undroppedShards(id); !errors.Is(err, kv.ErrUnknown) || left != 1 {
			t.Errorf("without a leader of shard 2: %v, %d shards have the bucket; want %v and 1", err, left, kv.ErrUnknown)
		}
		stop()
		controller, stop = c.run()
		defer stop()
		time.Sleep(time.Minute)
		// The shard gets its leader during the call.
		time.AfterFunc(time.Second, func() { c.set(func() { c.leaderless = math.MaxUint32 }) })
		testkit.Must(t, controller.deleteBucket(t.Context(), "files", id))
		c.buckets(controller, wire.BucketRequest{Op: wire.BucketCreate, Name: "files"}) // another one
		testkit.Must(t, controller.deleteBucket(t.Context(), "files", id))
		if _, err := controller.bucketID("files"); err != nil {
			t.Errorf("the newer bucket after a repeated deletion: %v", err)
		}
	})
}

// The requests in which nodes report their address and zone have the bytes of released versions.
func TestReports(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3)
		controller, stop := c.founded()
		defer stop()
		bytes := func(s string) []byte {
			b, err := hex.DecodeString(s)
			testkit.Must(t, err)
			return b
		}
		addr, zone := bytes("01"+"01"+"026e32"+"0000000000000002"+"03683a31"), bytes("01"+"0000000000000002"+"026575")
		testkit.Must(t, controller.ServeNodeAddr(t.Context(), "n2", addr))
		testkit.Must(t, controller.ServeNodeZone(t.Context(), "n2", zone))
		if n2, _ := c.catalogue.Map().Node("n2"); n2.Addr != "h:1" || c.catalogue.Zones()["n2"] != "eu" {
			t.Errorf("n2 is at %q in zone %q, want h:1 and eu", n2.Addr, c.catalogue.Zones()["n2"])
		}
		if err := controller.ServeNodeAddr(t.Context(), "n3", addr); err == nil {
			t.Error("n3 has reported the address of n2")
		}
	})
}

// Clients cannot guess each other's session IDs.
func TestSessionIDs(t *testing.T) {
	if a, b := sessionID(7), sessionID(8); a>>24 == b>>24 || a&0xffffff != 7 {
		t.Errorf("the sessions of two clients are %x and %x, which one can guess from the other", a, b)
	}
}

// A node that does not lead names the presumed leader. It also does so if its replica is dropped
// during a read: an empty catalogue does not mean that there are no buckets.
func TestOnlyTheLeaderAnswers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3)
		controller, stop := c.founded()
		defer stop()
		list, find := wire.BucketRequest{Op: wire.BucketList}, wire.BucketRequest{Op: wire.BucketFind, Name: "files"}
		elsewhere := func(when string, q wire.BucketRequest) {
			t.Helper()
			if a := c.buckets(controller, q); a.Status != wire.StatusNotLeader || a.Leader != "n2" {
				t.Errorf("%s: %+v, want the leader n2", when, a)
			}
		}
		c.set(func() { c.term = 0 })
		elsewhere("a follower lists the buckets", list)
		if a := c.buckets(controller, find); a.Code != kv.CodeNoSuchStore {
			t.Errorf("a follower looks for a bucket: %+v", a)
		}
		_, err := controller.decide(t.Context(), catalogue.AppendNewClient(nil))
		if v := controller.refusal(err); v.Status != wire.StatusNotLeader || v.Leader != "n3" {
			t.Errorf("a decision of a node that has lost the lead: %v, which names %q, want the leader that its replica knows", err, v.Leader)
		}
		c.set(func() { c.term, c.dropping = math.MaxInt, true })
		elsewhere("a leader that is dropped lists the buckets", list)
		elsewhere("a node without a replica looks for a bucket", find)
	})
}

// A leader may lose its replica, and with it the map, while it waits for the hello of a replacement.
func TestReplacementWithoutAMap(t *testing.T) {
	c := startCluster(t, 3)
	q := wire.NodeRequest{Op: wire.NodeReplace, Node: "n2", Addr: c.newNode(4).Addr}
	if err := new(Controller).Init(c.config()).admitNode(t.Context(), q); !errors.Is(err, peer.ErrNotLeader) {
		t.Errorf("got %v, want %v", err, peer.ErrNotLeader)
	}
}

// The first user must be an admin of all buckets, wherever it is in a backup.
func TestUsersAreRestored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3)
		controller, stop := c.founded()
		defer stop()
		may := func(name string, role kv.Role, bucket string) wire.StoredUser {
			return wire.StoredUser{Name: name, Grants: kv.Grants{{Role: role, Bucket: bucket}}}
		}
		users := []wire.StoredUser{may("ann", kv.RoleRead, "files"), may("bob", kv.RoleWrite, "files"), may("root", kv.RoleAdmin, kv.AllBuckets)}
		for range 2 { // the second time, all of them exist
			testkit.Must(t, controller.restoreUsers(t.Context(), certs.Identity{}, users))
		}
		a, err := controller.backUp(t.Context(), "")
		if err != nil || len(a.Users) != 3 || a.Users[0].Name != "ann" || a.Users[2].Name != "root" {
			t.Errorf("the users are %+v, %v", a.Users, err)
		}
	})
}

func TestBucketsAreLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3)
		controller, stop := c.founded()
		defer stop()
		controller.maxBuckets = 2
		create := func(name string, want kv.Code) {
			t.Helper()
			if a := c.buckets(controller, wire.BucketRequest{Op: wire.BucketCreate, Name: name}); a.Code != want {
				t.Errorf("creating %s: %+v, want code %d", name, a, want)
			}
		}
		create("a", kv.CodeOK)
		create("b", kv.CodeOK)
		create("c", kv.CodeTooLarge)
		create("a", kv.CodeExists)
		testkit.Must(t, controller.deleteBucket(t.Context(), "a", bucketid.Of(c.buckets(controller, wire.BucketRequest{Op: wire.BucketOpen, Name: "a"}).ID)))
		create("c", kv.CodeOK)
	})
}

func TestUnfinishedDeletionsAreLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3)
		controller, stop := c.founded()
		defer stop()
		controller.maxUndropped = 2
		ids := make(map[string]uint64)
		for _, name := range []string{"a", "b", "c"} {
			c.buckets(controller, wire.BucketRequest{Op: wire.BucketCreate, Name: name})
			ids[name] = bucketid.Of(c.buckets(controller, wire.BucketRequest{Op: wire.BucketOpen, Name: name}).ID)
		}
		remove := func(name string, want error) {
			t.Helper()
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			if err := controller.deleteBucket(ctx, name, ids[name]); !errors.Is(err, want) {
				t.Errorf("deleting %s: %v, want %v", name, err, want)
			}
		}
		c.set(func() { c.leaderless = 2 })
		remove("a", kv.ErrUnknown)
		remove("b", kv.ErrUnknown)
		remove("c", kv.ErrBusy)
		remove("b", kv.ErrUnknown) // a repeated call is not refused, because that would mean "not applied"
		c.set(func() { c.leaderless = math.MaxUint32 })
		time.Sleep(time.Minute)
		remove("b", nil)
		remove("c", nil)
	})
}
