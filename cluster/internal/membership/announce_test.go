package membership

import (
	"context"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/manykv/manykv/cluster/internal/datadir"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/sharding"
)

func wantError(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Errorf("got %v, want an error with %q", err, text)
	}
}

// announce lets a node announce itself for two rounds.
func (n *node) announce(t *testing.T) error {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), announceEvery*3/2)
	defer cancel()
	return n.Announce(ctx)
}

// withCopy runs a test with two members, and a process with an exact copy of n2's directory that has not announced itself.
func withCopy(t *testing.T, test func(t *testing.T, n1, n2, copied *node)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		all := newNodes(t)
		n1, n2 := all.open(1, nil), all.open(2, nil)
		founded(t, 1, n1, n2)
		testkit.Must(t, n2.announce(t))
		copied := all.copyOf(n2)
		copied.cfg.Peers.UseMap(n2.cfg.Peers.Map())
		test(t, n1, n2, copied)
	})
}

func TestASecondProcessIsRefused(t *testing.T) {
	withCopy(t, func(t *testing.T, n1, n2, copied *node) {
		if copied.AcceptedBy("n1") {
			t.Error("the copy is accepted before it has asked")
		}
		wantError(t, copied.announce(t), "refused by node n1: node n2 already runs at "+at(2))
		if copied.AcceptedBy("n1") || copied.AcceptedBy("n2") {
			t.Error("the refused copy may still take part")
		}
		testkit.Must(t, n2.announce(t))

		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		copied.report(ctx)
		if got := n1.takeReports(); len(got) > 0 {
			t.Errorf("the copy has reported its address: %v", got)
		}
	})
}

// TestASilentProcessIsReplaced: a node has moved with its directory. If the old process was only paused, it stops.
func TestASilentProcessIsReplaced(t *testing.T) {
	withCopy(t, func(t *testing.T, n1, n2, moved *node) {
		n1.all.silent.Store(n2)
		testkit.Must(t, moved.announce(t))
		if !moved.AcceptedBy("n1") {
			t.Error("the new process is not accepted")
		}
		if got := n1.cfg.Processes.Saved(datadir.ServerOf(n2.self().Node())); got.ID != moved.cfg.Processes.ID() {
			t.Errorf("n1 has saved %+v, want the new process", got)
		}
		wantError(t, n2.announce(t), "refused by node n1: this data directory is out of date")
	})
}

func TestAnOutdatedCopyIsRefused(t *testing.T) {
	withCopy(t, func(t *testing.T, n1, n2, copied *node) {
		time.AfterFunc(announceEvery/2, func() { n2.record.Store(7) })
		testkit.Must(t, n2.announce(t))
		n1.all.silent.Store(n2)
		wantError(t, copied.announce(t), "it lacks what node n2 wrote in its start 1, up to journal record 7")
	})
}

func TestAnOlderNodeAcceptsEveryProcess(t *testing.T) {
	withCopy(t, func(t *testing.T, n1, _, copied *node) {
		n1.older = true
		testkit.Must(t, copied.announce(t))
		if !copied.AcceptedBy("n1") {
			t.Error("the process waits for a node that cannot accept it")
		}
		if h, err := decodeHello(copied.ServeHello(nil)); err != nil || h.Process != 0 {
			t.Errorf("the hello for an older node is %+v, %v; want no process", h, err)
		}
	})
}

// TestAcceptanceFollowsDemand: a node that returns is asked at once, and its acceptance outlasts failed calls.
func TestAcceptanceFollowsDemand(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all := newNodes(t)
		n1, n2 := all.open(1, nil), all.open(2, nil)
		founded(t, 1, n1, n2)
		all.silent.Store(n1)
		go func() { _ = n2.Announce(t.Context()) }() // nobody refuses it
		synctest.Wait()
		all.silent.Store(nil)
		if n2.AcceptedBy("n1") {
			t.Error("accepted without an answer")
		}
		synctest.Wait()
		all.silent.Store(n1)
		time.Sleep(3 * announceEvery)
		if !n2.AcceptedBy("n1") {
			t.Error("not accepted")
		}
	})
}

// TestProgressIsSavedWhateverTheMap: n3 is not in n1's map, like a removed node or a very new one.
func TestProgressIsSavedWhateverTheMap(t *testing.T) {
	withCopy(t, func(t *testing.T, n1, n2, _ *node) {
		n3 := n1.all.open(3, nil)
		n3.AcceptedBy("n1")
		testkit.Must(t, n3.announce(t))
		n2.record.Store(7)
		testkit.Must(t, n2.announce(t))
		ctx, cancel := context.WithTimeout(t.Context(), announceEvery*3/2) // snapshots may be only seconds apart
		defer cancel()
		n1.SaveAnnounced(ctx)
		member, stranger := n1.cfg.Processes.Saved(datadir.ServerOf(n2.self().Node())), n1.cfg.Processes.Saved(datadir.ServerOf(n3.self().Node()))
		if member.Record != 7 || stranger.ID != n3.cfg.Processes.ID() {
			t.Errorf("saved %+v of n2 and %+v of n3, want record 7 and n3's process", member, stranger)
		}
	})
}

// TestTheSearchForTheOriginal: announcements give a slow original more time, but do not count for a dead one.
func TestTheSearchForTheOriginal(t *testing.T) {
	const duplicateSilence = announceEvery + announceSlack
	for _, c := range []struct {
		name          string
		delay         time.Duration // how long the old process takes to answer
		silence       time.Duration // since its last announcement
		absent        bool
		rival         string // see node
		nodes         int    // in the map, if not two
		refused       bool
		decidedWithin time.Duration
	}{
		{name: "slow original", delay: announceEvery, refused: true, decidedWithin: announceEvery},
		{name: "original that was down a moment ago", absent: true, refused: true},
		{name: "process that has just died", delay: time.Hour, decidedWithin: duplicateSilence},
		{name: "process that died earlier", delay: time.Hour, silence: duplicateSilence, decidedWithin: duplicateWait},
		{name: "copy that answers first", rival: at(9), delay: announceEvery, refused: true, decidedWithin: announceEvery},
		{name: "node that has just moved", rival: at(9), delay: time.Hour, decidedWithin: duplicateSilence},
		{name: "node that moved earlier", rival: at(9), delay: time.Hour, silence: duplicateSilence},
		{name: "slow original in a large cluster", nodes: 40, delay: announceEvery, silence: 2 * announceEvery, refused: true, decidedWithin: announceEvery},
	} {
		t.Run(c.name, func(t *testing.T) {
			withCopy(t, func(t *testing.T, n1, n2, copied *node) {
				n2.announceTo(t.Context(), "n1")
				n2.delay = c.delay
				n2.absent = c.absent
				n2.rival = c.rival
				n1.all.byAt[at(9)] = copied
				m := *n1.cfg.Peers.Map()
				for m.Epoch++; len(m.Nodes) < c.nodes; {
					m.Nodes = append(slices.Clip(m.Nodes), sharding.Node{ID: sharding.NodeID(fmt.Sprint("x", 10+len(m.Nodes)))})
				}
				n1.cfg.Peers.UseMap(&m)
				time.Sleep(c.silence)
				began := time.Now()
				reason, err := n1.judge(t.Context(), copied.self().Node(), copied.cfg.Processes.Lineage(0))
				if took := time.Since(began); err != nil || (reason != "") != c.refused || took > c.decidedWithin {
					t.Errorf("got %q, %v after %v; want refused = %v within %v", reason, err, took, c.refused, c.decidedWithin)
				}
			})
		})
	}
}

func TestARestartAtTheSameAddressDoesNotWait(t *testing.T) {
	withCopy(t, func(t *testing.T, n1, n2, restarted *node) {
		n2.announceTo(t.Context(), "n1")
		restarted.cfg.Peers.Advertise(at(2))
		n1.all.byAt[at(2)], restarted.delay = restarted, time.Millisecond
		began := time.Now()
		reason, err := n1.judge(t.Context(), restarted.self().Node(), restarted.cfg.Processes.Lineage(0))
		if took := time.Since(began); reason != "" || err != nil || took > restarted.delay {
			t.Errorf("got %q, %v after %v; want acceptance after one call", reason, err, took)
		}
	})
}

// TestAnUnacceptedProcessGetsNobodyRefused: an outdated copy answers at the address of a node that restarts.
func TestAnUnacceptedProcessGetsNobodyRefused(t *testing.T) {
	withCopy(t, func(t *testing.T, n1, n2, outdated *node) {
		n2.record.Store(7)
		testkit.Must(t, n2.announce(t))
		restarted := n1.all.copyOf(n2)
		restarted.cfg.Peers.UseMap(n2.cfg.Peers.Map())
		n1.all.byAt[at(2)] = outdated
		testkit.Must(t, restarted.announce(t))
		wantError(t, outdated.announce(t), "out of date")
		n1.all.silent.Store(outdated)
		testkit.Must(t, restarted.announce(t))
		if !restarted.AcceptedBy("n1") {
			t.Error("the restarted node is not accepted")
		}
	})
}

func FuzzAnnouncement(f *testing.F) {
	f.Add(appendAnnouncement(nil, 5, datadir.Lineage{{Number: 1, ID: 7, Record: 128}, {Number: 2, ID: 8}}))
	f.Add(appendAnnouncement(nil, 5, nil))
	f.Add(appendAnnouncement(nil, 5, make(datadir.Lineage, datadir.MaxLineage+1)))
	f.Fuzz(func(t *testing.T, b []byte) {
		storage, lineage, err := decodeAnnouncement(b)
		if err != nil {
			return
		}
		if len(lineage) == 0 || len(lineage) > datadir.MaxLineage {
			t.Fatalf("%d processes", len(lineage))
		}
		if s, l, err := decodeAnnouncement(appendAnnouncement(nil, storage, lineage)); err != nil || s != storage || !reflect.DeepEqual(l, lineage) {
			t.Errorf("got %d, %v, %v; want %d, %v", s, l, err, storage, lineage)
		}
	})
}
