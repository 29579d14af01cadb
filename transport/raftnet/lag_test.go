package raftnet

import (
	"bytes"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// lagTest lets n1 lead n2 and n3, which accept everything.
type lagTest struct {
	*pair
	t    *testing.T
	term uint64
}

func inLagTest(t *testing.T, test func(l *lagTest)) {
	inPair(t, func(t *testing.T, p *pair) {
		n3 := p.open(t, "n3")
		defer n3.Close()
		answerAll(p.g2, follower("n2"))
		answerAll(n3.Group(1), follower("n3"))
		test(&lagTest{pair: p, t: t, term: 7})
	})
}

// send makes a follower acknowledge the log up to an entry.
func (l *lagTest) send(node string, last, commit uint64) {
	l.t.Helper()
	req := entries("n1", span{prev: last - 1, count: 1})
	req.Term, req.LeaderCommitIndex = l.term, commit
	if err := l.g1.AppendEntries("", server(node), req, new(raft.AppendEntriesResponse)); err != nil {
		l.t.Fatal(err)
	}
}

func (l *lagTest) expect(node string, want Lag) {
	l.t.Helper()
	if got := l.g1.Follower(l.term, server(node)).Lag; got != want {
		l.t.Fatalf("%s: got the lag %d, want %d", node, got, want)
	}
}

func TestLagIsMeasuredInTime(t *testing.T) {
	inLagTest(t, func(l *lagTest) {
		const step, perStep = maxLag / 10, 10_000
		commit := uint64(5 * perStep)
		l.send("n3", 1, 0)
		time.Sleep(maxLag)
		for range 100 { // n2 is always 40,000 entries behind, but only half a second
			commit += perStep
			l.send("n3", commit, commit)
			l.send("n2", commit-4*perStep, commit)
			time.Sleep(step)
			l.expect("n2", KeepsUp)
		}
		if n := len(l.g1.commits.samples); n > 11 {
			t.Errorf("got %d samples, want at most 11", n)
		}

		l.send("n2", commit-1, commit)
		time.Sleep(maxLag)
		l.expect("n2", Lags)
		l.expect("n3", KeepsUp)
		l.send("n2", commit, commit)
		l.expect("n2", KeepsUp)

		time.Sleep(time.Minute) // a stalled leader blames nobody
		l.expect("n2", KeepsUp)
	})
}

func TestASilentFollowerLagsInAnIdleGroup(t *testing.T) {
	inLagTest(t, func(l *lagTest) {
		l.send("n2", 5, 5)
		time.Sleep(2 * appendTimeout)
		l.send("n3", 5, 5)
		if _, err := l.append(beat("n1")); err != nil {
			t.Fatal(err)
		}
		l.expect("n2", Lags)
		l.send("n2", 5, 5)
		l.expect("n2", KeepsUp)
	})
}

func TestANewLeaderMeasuresLagAgainstTheLogThatItInherits(t *testing.T) {
	inLagTest(t, func(l *lagTest) {
		l.send("n2", 90, 5) // later overwritten
		time.Sleep(maxLag)
		l.term++
		l.expect("n2", LagUnknown)
		l.send("n3", 50, 0)
		l.send("n2", 10, 0)
		l.expect("n2", LagUnknown)
		time.Sleep(maxLag)
		l.expect("n2", Lags)
		l.expect("n3", KeepsUp)
	})
}

func TestAFollowerNeedsASnapshotUntilItAcceptsEntries(t *testing.T) {
	inLagTest(t, func(l *lagTest) {
		l.send("n3", 5, 5)
		l.isolate("n2", lost)
		if _, err := l.install(bytes.NewReader(nil)); err == nil {
			t.Fatal("the snapshot has arrived")
		}
		l.expect("n2", NeedsSnapshot)
		l.isolate("n2", up)
		l.send("n2", 5, 5)
		l.expect("n2", KeepsUp)
	})
}

func TestAFollowerThatHasLostItsLogLags(t *testing.T) {
	inLagTest(t, func(l *lagTest) {
		l.send("n2", 5, 5)
		time.Sleep(maxLag)
		l.g2.Close()
		answerAll(l.n2.Group(1), func(any) (any, error) {
			return &raft.AppendEntriesResponse{RPCHeader: header("n2"), Term: l.term}, nil
		})
		l.send("n2", 5, 5)
		l.expect("n2", Lags)
	})
}

func TestALaggingFollowerIsNearUntilItHasABacklog(t *testing.T) {
	for secondsBehind, near := range map[uint64]bool{3: true, 7: false} {
		inLagTest(t, func(l *lagTest) {
			const last = 30
			for commit := uint64(10); commit <= last; commit++ {
				time.Sleep(time.Second)
				l.send("n3", commit, commit)
				l.send("n2", commit-secondsBehind, commit)
			}
			want := Follower{Lag: Lags, Near: near, Matched: last - secondsBehind}
			if got := l.g1.Follower(l.term, server("n2")); got != want {
				t.Errorf("%d s behind: got %+v, want %+v", secondsBehind, got, want)
			}
		})
	}
}
