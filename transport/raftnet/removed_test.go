package raftnet

import (
	"bytes"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/internal/testkit"
)

func TestASnapshotEndsWhenItsHangingReceiverIsRemoved(t *testing.T) {
	withoutN3(t, 1, func(t *testing.T, c *cluster) {
		n3 := c.open(t, "n3")
		defer n3.Close()
		n3.Group(0) // it receives the snapshot, but has no Raft that would answer
		ended := make(chan error, 1)
		go func() {
			req := goldenRequest()
			ended <- c.nets["n1"].group(0).InstallSnapshot("", server("n3"), req, new(raft.InstallSnapshotResponse), bytes.NewReader(nil))
		}()
		time.Sleep(time.Minute)
		if len(ended) > 0 || len(c.nets["n1"].sending) != 1 {
			t.Fatalf("the snapshot for a member does not wait for its answer: %v", <-ended)
		}
		testkit.Must(t, c.leader(0).RemoveServer(raft.ServerID(server("n3")), 0, 0).Error())
		removed := time.Now()
		if err := <-ended; err == nil || time.Since(removed) > removalTick {
			t.Errorf("got %v after %v, want an error within %v", err, time.Since(removed), removalTick)
		}
	})
}

func TestNothingIsLeftOfARemovedServer(t *testing.T) {
	withoutN3(t, 1, func(t *testing.T, c *cluster) {
		time.Sleep(time.Second)
		testkit.Must(t, c.leader(0).RemoveServer(raft.ServerID(server("n3")), 0, 0).Error())
		time.Sleep(10 * time.Second)
		n := c.nets["n1"]
		n.ForgetFormerMembers()
		g := n.group(0)
		g.mu.Lock()
		defer g.mu.Unlock()
		if len(g.followers) != 1 || g.followers[server("n2")] == nil {
			t.Errorf("got the records %v, want only that of n2", g.followers)
		}
		for _, request := range g.pending {
			if request.target == server("n3") {
				t.Error("a request still waits for n3")
			}
		}
	})
}
