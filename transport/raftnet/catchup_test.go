package raftnet

import (
	"bytes"
	"net"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/internal/testkit"
)

// leftBehind runs a test in which n3 was away and is so far behind that it needs a snapshot.
func leftBehind(t *testing.T, test func(t *testing.T, c *cluster, n3 *replica, old []string)) {
	t.Helper()
	inCluster(t, 1, nil, func(t *testing.T, c *cluster) {
		c.apply(10)
		c.await("all commands are everywhere", func() bool { return c.allSettled(10) })
		n3 := c.replicas["n3"][0]
		old := n3.fsm.all()
		c.isolate("n3", lost)
		c.await("another leads", func() bool {
			l := c.leader(0)
			return l != nil && l != n3.raft
		})
		c.applyBurst(snapshotEntries)
		c.await("the others have it", func() bool {
			return slices.Equal(c.replicas["n1"][0].fsm.all(), c.replicas["n2"][0].fsm.all())
		})
		time.Sleep(2 * appendTimeout) // until no more calls to n3 are in progress
		c.truncate("n1", "n2")
		test(t, c, n3, old)
	})
}

// snapshotEntries of burstSize are in the snapshots of the tests: 3 MiB.
const snapshotEntries = 12

// truncate takes snapshots on the given nodes, after which Raft deletes the log before them.
func (c *cluster) truncate(nodes ...string) {
	c.t.Helper()
	for _, node := range nodes {
		for _, r := range c.replicas[node] {
			c.await("a snapshot is taken", func() bool { return r.raft.Snapshot().Error() == nil })
			first, _ := r.logs.FirstIndex()
			if last := r.raft.LastIndex(); last-first > 2*trailingLogs {
				c.t.Fatalf("%s keeps entries %d to %d, want only the last %d", node, first, last, trailingLogs)
			}
		}
	}
}

// snapshotsInstalled returns how many snapshots a node has installed. They are counted a moment after their data is there.
func (c *cluster) snapshotsInstalled(node string) uint64 {
	synctest.Wait()
	return c.nets[node].Stats().SnapshotsReceived
}

func TestFollowerCatchesUpBySnapshot(t *testing.T) {
	leftBehind(t, func(t *testing.T, c *cluster, n3 *replica, old []string) {
		c.isolate("n3", up)
		c.await("n3 has all commands", func() bool { return c.settled(0, 10+snapshotEntries) })
		c.apply(10) // and continues from there
		c.await("all commands are everywhere", func() bool { return c.settled(0, 20+snapshotEntries) })
		if got := c.snapshotsInstalled("n3"); got != 1 {
			t.Errorf("n3 installed %d snapshots, want 1", got)
		}
	})
}

// Incomplete snapshots leave the follower as it was, and the first complete one is installed.
func TestFollowerTakesOnlyWholeSnapshots(t *testing.T) {
	testkit.SkipIfShort(t)
	const faults = 3
	for _, c := range []struct {
		name   string
		mangle func(piece int, b []byte) (now []byte, broken bool)
	}{
		{"damaged message", func(piece int, b []byte) ([]byte, bool) { return flipped(piece == 0, b, 60), false }},
		{"damaged chunk", func(piece int, b []byte) ([]byte, bool) { return flipped(piece == 3, b, 1000), false }},
		{"damaged end", func(piece int, b []byte) ([]byte, bool) { return flipped(len(b) == 16, b, 11), false }},
		{"doubled chunk", func(piece int, b []byte) ([]byte, bool) {
			if piece == 3 {
				return append(bytes.Clone(b), b...), false
			}
			return b, false
		}},
		{"missing chunk", func(piece int, b []byte) ([]byte, bool) {
			if piece == 3 {
				return nil, false
			}
			return b, false
		}},
		{"cut off in a chunk", func(piece int, b []byte) ([]byte, bool) {
			if piece == 3 {
				return b[:len(b)/2], true
			}
			return b, false
		}},
		{"cut off before the end", func(piece int, b []byte) ([]byte, bool) {
			if len(b) == 16 {
				return nil, true
			}
			return b, false
		}},
		{"unreadable at the leader", nil},
	} {
		t.Run(c.name, func(t *testing.T) {
			leftBehind(t, func(t *testing.T, cl *cluster, n3 *replica, old []string) {
				var mu sync.Mutex
				tries := 0
				cl.mu.Lock()
				cl.bulk = func(_, to string) (near, far net.Conn) {
					near, far = newStream()
					mu.Lock()
					defer mu.Unlock()
					tries++
					if got := n3.fsm.all(); tries <= faults+1 && !slices.Equal(got, old) {
						t.Errorf("attempt %d: n3 has %d commands, want the old %d", tries, len(got), len(old))
					}
					if tries <= faults && c.mangle != nil {
						near = &mangled{Conn: near, mangle: c.mangle}
					}
					return near, far
				}
				cl.mu.Unlock()
				if c.mangle == nil {
					for _, node := range []string{"n1", "n2"} {
						cl.replicas[node][0].snaps.faults.Store(faults)
					}
				}
				cl.isolate("n3", up)
				cl.await("n3 has all commands", func() bool { return cl.settled(0, 10+snapshotEntries) })
				mu.Lock()
				defer mu.Unlock()
				if tries <= faults {
					t.Errorf("installed at attempt %d, want after %d that failed", tries, faults)
				}
				if got := cl.snapshotsInstalled("n3"); got != 1 {
					t.Errorf("n3 installed %d snapshots, want 1", got)
				}
			})
		})
	}
}

func flipped(now bool, b []byte, at int) []byte {
	if !now {
		return b
	}
	b = bytes.Clone(b)
	b[at] ^= 0x10
	return b
}

// A follower that is receiving a snapshot still takes part in its group. With its vote the leader
// stays even without the third node, and another leader is elected if this one dies.
func TestFollowerTakesPartWhileASnapshotComes(t *testing.T) {
	leftBehind(t, func(t *testing.T, c *cluster, n3 *replica, old []string) {
		coming := c.slowSnapshots(3 * time.Second) // 36 s for 3 MiB
		c.isolate("n3", up)
		<-coming
		leader := c.leader(0)
		for _, node := range []string{"n1", "n2"} {
			if c.replicas[node][0].raft != leader {
				c.isolate(node, lost)
			}
		}
		term := leader.CurrentTerm()
		for range 100 {
			time.Sleep(200 * time.Millisecond)
			if leader.State() != raft.Leader || leader.CurrentTerm() != term {
				t.Fatalf("the leader stepped down while its follower was being sent a snapshot")
			}
			if got := n3.fsm.all(); !slices.Equal(got, old) {
				t.Fatalf("n3 has %d commands, want the old %d: the snapshot is there already", len(got), len(old))
			}
		}
		c.await("n3 has all commands", func() bool { return len(n3.fsm.all()) == 10+snapshotEntries })
	})
}

// The leader is cut off while it sends a snapshot. Its follower and the third node elect another
// leader, and the snapshot is still installed.
func TestElectionWhileASnapshotComes(t *testing.T) {
	leftBehind(t, func(t *testing.T, c *cluster, n3 *replica, _ []string) {
		coming := c.slowSnapshots(3 * time.Second)
		c.isolate("n3", up)
		<-coming
		sender := c.leader(0)
		for _, node := range []string{"n1", "n2"} {
			if c.replicas[node][0].raft == sender {
				c.isolate(node, lost) // except for the stream
			}
		}
		took := c.await("another leads", func() bool {
			l := c.leader(0)
			return l != nil && l != sender
		})
		if limit := 5 * time.Second; took > limit {
			t.Errorf("elected after %v, want at most %v", took, limit)
		}
		c.await("n3 has all commands", func() bool { return len(n3.fsm.all()) == 10+snapshotEntries })
		if got := c.snapshotsInstalled("n3"); got != 1 {
			t.Errorf("n3 installed %d snapshots, want 1", got)
		}
	})
}

// slowSnapshots delays every piece of a snapshot, and returns a channel that
// signals that one is being sent.
func (c *cluster) slowSnapshots(piece time.Duration) (coming chan struct{}) {
	coming = make(chan struct{})
	var first sync.Once
	c.mu.Lock()
	defer c.mu.Unlock()
	c.bulk = func(_, _ string) (near, far net.Conn) {
		near, far = newStream()
		return &mangled{Conn: near, mangle: func(number int, b []byte) ([]byte, bool) {
			if number == 2 {
				first.Do(func() { close(coming) })
			}
			if number > 0 {
				time.Sleep(piece)
			}
			return b, false
		}}, far
	}
	return coming
}
