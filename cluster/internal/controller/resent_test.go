package controller

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/manykv/manykv/cluster/internal/audit"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/bucketid"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// trailOutcome returns the outcome that the audit trail logs for an answer.
func trailOutcome(method byte, answer []byte, err error) string {
	redirected, err := audit.Result(method, answer, err)
	if redirected {
		return "no line"
	}
	return audit.Outcome(err)
}

func TestAResentDeletionSucceeds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3)
		controller, stop := c.founded()
		defer stop()
		create := func() uint64 {
			c.buckets(controller, wire.BucketRequest{Op: wire.BucketCreate, Name: "b"})
			return bucketid.Of(c.buckets(controller, wire.BucketRequest{Op: wire.BucketOpen, Name: "b"}).ID)
		}
		remove := func(name string, id uint64, want string) {
			t.Helper()
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
			defer cancel()
			answer, err := controller.ServeBuckets(ctx, wire.BucketRequest{Op: wire.BucketDelete, Name: name, ID: id}.Append(nil))
			if got := trailOutcome(wire.MethodBuckets, answer, err); got != want {
				t.Errorf("deleting %s with id %d: got %s, want %s", name, id, got, want)
			}
		}
		id, none := create(), c.leaderless
		c.set(func() { c.leaderless = 2 })
		remove("b", id, kv.ActionUnknown)
		remove("b", id, kv.ActionUnknown)
		c.set(func() { c.leaderless = none })
		time.Sleep(time.Minute) // the deletion finishes between two attempts
		remove("b", id, kv.ActionOK)

		newer := create()
		remove("b", id, kv.ActionOK)
		remove("b", newer+1, "failed: no such bucket")
		remove("other", newer, "failed: no such bucket")
		if got, err := controller.bucketID("b"); got != newer {
			t.Errorf("the newer bucket is %d, %v, want %d", got, err, newer)
		}
	})
}

func TestOutcomesOfReplacements(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3)
		controller, stop := c.founded()
		stop()
		replace := func(from, old sharding.NodeID, addr, want string) {
			t.Helper()
			request := wire.NodeRequest{Op: wire.NodeReplace, Node: old, Addr: addr}.Append(nil)
			answer, err := controller.ServeNodes(t.Context(), from, request)
			testkit.Must(t, err)
			if got := trailOutcome(wire.MethodNodes, answer, nil); got != want {
				t.Errorf("%q replaces %s: got %s, want %s", from, old, got, want)
			}
		}
		emptied := c.newNode(2)
		emptied.Storage = 22
		replace("n2", "n2", emptied.Addr, kv.ActionOK)
		replace("n2", "n2", emptied.Addr, kv.ActionOK)
		replace("", "n2", emptied.Addr, audit.Outcome(kv.ErrInvalid))

		// The leader changes after it has added the new node, and before it removes the old one.
		c.commitTime = time.Second
		time.AfterFunc(c.commitTime/2, func() { c.set(func() { c.term = 0 }) })
		replace("", "n3", c.newNode(4).Addr, kv.ActionUnknown)
	})
}
