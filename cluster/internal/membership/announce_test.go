package membership_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/manykv/manykv/cluster/internal/membership"
	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/internal/testkit"
)

func TestASecondProcessIsRefused(t *testing.T) {
	withMembers(t, 2, func(t *testing.T, nodes []*node) {
		n1, n2 := nodes[0], nodes[1]
		copied := n2.clone()
		n1.c.Cut(copied.Node, n2.Node) // or it would find the original by itself
		copied.startDoomed()
		if copied.member.AcceptedBy("n1") {
			t.Error("the copy is accepted before it has asked")
		}
		copied.wantExit("refused by node n1: node n2 already runs at " + n2.Addr)
		if copied.member.AcceptedBy("n1") || copied.member.AcceptedBy("n2") {
			t.Error("the refused copy may still take part")
		}
		time.Sleep(2 * membership.AnnounceEvery)
		n2.awaitAcceptedBy(n1)
		if got := takeRequests(peer.MethodNodeAddr, n1); len(got) > 0 {
			t.Errorf("the copy has reported its address: %x", got)
		}
	})
}

// TestASilentProcessIsReplaced: a node has moved with its directory. If the old process was only cut off, it stops.
func TestASilentProcessIsReplaced(t *testing.T) {
	withFounders(t, 2, func(t *testing.T, nodes []*node) {
		n1, n2 := nodes[0], nodes[1]
		n1.Start()
		n2.startDoomed()
		n1.c.Connect()
		n1.c.AwaitHealthy()
		moved := n2.clone()
		resume := n1.c.Unplug(n2.Node)
		moved.Start()
		moved.awaitAcceptedBy(n1)
		if got := n1.saved(n2); got.ID != moved.cfg.Processes.ID() {
			t.Errorf("n1 has saved %+v, want the new process", got)
		}
		moved.Kill() // so that only n1's record can expose the old process
		resume()
		n2.wantExit("refused by node n1: this data directory is out of date")
	})
}

// write makes a member's journal grow, and returns its last record once the others should have saved that.
func (n *node) write(t *testing.T) (record uint64) {
	t.Helper()
	testkit.Must(t, n.c.Admin.CreateBucket(t.Context(), "new"))
	time.Sleep(2*membership.AnnounceEvery + moment) // snapshots of disks may be only seconds apart
	return n.cfg.Journal.LastRecord()
}

func TestAnOutdatedCopyIsRefused(t *testing.T) {
	withMembers(t, 2, func(_ *testing.T, nodes []*node) {
		n2 := nodes[1]
		copied := n2.clone()
		record := n2.write(t)
		n2.Kill()
		copied.startDoomed()
		copied.wantExit(fmt.Sprintf("it lacks what node n2 wrote in its start 1, up to journal record %d.", record))
	})
}

// TestAcceptanceFollowsDemand: a node that returns is asked at once, and its acceptance outlasts failed calls.
func TestAcceptanceFollowsDemand(t *testing.T) {
	withMembers(t, 2, func(t *testing.T, nodes []*node) {
		n1, n2 := nodes[0], nodes[1]
		n1.answers.Store(peer.MethodAnnounce, answer{err: errLost})
		n2.Kill()
		n2.Start()
		time.Sleep(membership.AnnounceEvery / 3)
		n1.answers.Clear()
		if n2.member.AcceptedBy("n1") {
			t.Error("accepted without an answer")
		}
		time.Sleep(moment)
		n1.answers.Store(peer.MethodAnnounce, answer{err: errLost})
		time.Sleep(3 * membership.AnnounceEvery)
		if !n2.member.AcceptedBy("n1") {
			t.Error("not accepted")
		}
	})
}

// TestProgressIsSavedWhateverTheMap: n3 is not in n1's map, like a removed node or a very new one.
func TestProgressIsSavedWhateverTheMap(t *testing.T) {
	withMembers(t, 2, func(t *testing.T, nodes []*node) {
		n1, n2 := nodes[0], nodes[1]
		n3 := n1.another()
		n3.Start()
		go func() { n3.c.Must(n3.member.Announce(t.Context())) }()
		n3.awaitAcceptedBy(n1)
		record := n2.write(t)
		if member, stranger := n1.saved(n2), n1.saved(n3); member.Record != record || stranger.ID != n3.cfg.Processes.ID() {
			t.Errorf("saved %+v of n2 and %+v of n3, want record %d and n3's process", member, stranger, record)
		}
	})
}
