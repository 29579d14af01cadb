package raftnet

import (
	"bytes"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// fakeSource is a state at entry 12, whose log begins at entry 4. Raft's snapshot is at entry 9.
type fakeSource struct {
	io.Reader
	term uint64 // the term of entry 12
	told uint64 // the index from Answered
}

func newSource() *fakeSource { return &fakeSource{Reader: bytes.NewReader(several(window)), term: 6} }

func (*fakeSource) LogContinues(index uint64) (term uint64, ok bool) { return 5, index >= 4 }
func (*fakeSource) SendTo(raft.ServerAddress)                        {}
func (s *fakeSource) Answered(_ raft.ServerAddress, index uint64)    { s.told = index }

func (s *fakeSource) Begin() (*raft.SnapshotMeta, error) {
	return &raft.SnapshotMeta{Index: 12, Term: s.term, Configuration: raft.DecodeConfiguration(oneServer)}, nil
}

// followerAt acts as a Raft in a term, whose log ends at an entry of lastTerm.
func followerAt(g *Group, term, lastTerm uint64, last func() uint64) {
	answerAll(g, func(command any) (any, error) {
		probe, ok := command.(*raft.AppendEntriesRequest)
		if !ok {
			return &raft.InstallSnapshotResponse{Term: term, Success: true}, nil
		}
		index := last()
		matches := probe.Term == term && probe.PrevLogEntry <= index && probe.PrevLogTerm == lastTerm
		return &raft.AppendEntriesResponse{RPCHeader: header("n2"), Term: term, LastLog: index, Success: matches}, nil
	})
}

func TestASnapshotIsSentOnlyIfNeeded(t *testing.T) {
	for _, c := range []struct {
		name                 string
		term, last, lastTerm uint64 // the follower's term and last entry
		told, sent           uint64
	}{
		{"it is behind the log", 7, 3, 5, 12, window},
		{"its last entry conflicts", 7, 6, 4, 12, window},
		{"the log continues its entries", 7, 6, 5, 6, 0},
		{"it is ahead of the snapshot", 7, 11, 5, 9, 0},
		{"it knows a later term", 8, 3, 5, 0, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			inPair(t, func(t *testing.T, p *pair) {
				followerAt(p.g2, c.term, c.lastTerm, func() uint64 { return c.last })
				for c.sent == 0 && len(p.n1.sending) < snapshotsOut { // it needs no slot
					p.n1.sending <- struct{}{}
				}
				source, began := newSource(), time.Now()
				got, err := p.install(source)
				if err != nil || got.Term != c.term || got.Success != (c.told != 0) || time.Since(began) != 0 {
					t.Errorf("got %+v, %v after %v", got, err, time.Since(began))
				}
				if sent := p.n1.Stats().SnapshotBytesSent; source.told != c.told || sent != c.sent {
					t.Errorf("Raft was told %d after %d bytes, want %d after %d", source.told, sent, c.told, c.sent)
				}
			})
		})
	}
}

// Raft may be unable to read the log after all.
func TestASnapshotIsSkippedOnlyOnceAtAnIndex(t *testing.T) {
	inPair(t, func(t *testing.T, p *pair) {
		followerAt(p.g2, 7, 5, func() uint64 { return 6 })
		for _, want := range []uint64{6, 12} {
			source := newSource()
			if _, err := p.install(source); err != nil || source.told != want {
				t.Errorf("Raft was told %d, %v; want %d", source.told, err, want)
			}
		}
	})
}

func TestAnotherSenderFinishesDuringTheWaitForASlot(t *testing.T) {
	inPair(t, func(t *testing.T, p *pair) {
		installed := time.Now().Add(time.Second)
		followerAt(p.g2, 7, 5, func() uint64 {
			if time.Now().Before(installed) {
				return 3
			}
			return 6
		})
		for range snapshotsOut {
			p.n1.sending <- struct{}{}
		}
		time.AfterFunc(2*time.Second, func() { <-p.n1.sending })
		source := newSource()
		_, err := p.install(source)
		if sent := p.n1.Stats().SnapshotBytesSent; err != nil || source.told != 6 || sent != 0 {
			t.Errorf("Raft was told %d after %d bytes, %v; want 6 after none", source.told, sent, err)
		}
	})
}

func TestARefusedOfferCostsNoData(t *testing.T) {
	inPair(t, func(t *testing.T, p *pair) {
		followerAt(p.g2, 7, 5, func() uint64 { return 3 })
		p.n2.installing.Store(p.g2.shard, true)
		_, err := p.install(newSource())
		if sent := p.n1.Stats().SnapshotBytesSent; err == nil || !strings.Contains(err.Error(), "busy") || sent != 0 {
			t.Errorf("got %v after %d bytes, want busy after none", err, sent)
		}
	})
}

func TestASnapshotIsSentWithoutATimelyAcceptance(t *testing.T) {
	for name, acceptance := range map[string]func([]byte) []byte{
		"an older version sends none": func([]byte) []byte { return nil },
		"it is late": func(b []byte) []byte {
			time.Sleep(2 * acceptTimeout)
			return b
		},
	} {
		t.Run(name, func(t *testing.T) {
			inPair(t, func(t *testing.T, p *pair) {
				began := time.Now()
				followerAt(p.g2, 7, 5, func() uint64 {
					if time.Since(began) >= acceptTimeout {
						t.Error("the sender probes a follower whose Raft may be waiting for the data")
					}
					return 3
				})
				p.bulk = func(string, string) (near, far net.Conn) {
					near, far = newStream()
					return near, &mangled{Conn: far, mangle: func(piece int, b []byte) ([]byte, bool) {
						if piece == 0 {
							return acceptance(b), false
						}
						return b, false
					}}
				}
				source := newSource()
				_, err := p.install(source)
				if got := p.n2.Stats().SnapshotsReceived; err != nil || source.told != 12 || got != 1 {
					t.Errorf("Raft was told %d after %d snapshots, %v; want 12 after one", source.told, got, err)
				}
			})
		})
	}
}

func TestASnapshotOfALaterTermIsRefused(t *testing.T) {
	inPair(t, func(t *testing.T, p *pair) {
		followerAt(p.g2, 7, 5, func() uint64 { return 3 })
		source := newSource()
		source.term = 8
		_, err := p.install(source)
		if err == nil || !strings.Contains(err.Error(), "ends in term 8") || p.n2.Stats().SnapshotsRefused != 0 {
			t.Errorf("got %v, want the sender to refuse", err)
		}
		req := goldenRequest()
		req.LastLogTerm = 8
		err = p.g1.InstallSnapshot("", server("n2"), req, new(raft.InstallSnapshotResponse), strings.NewReader("x"))
		if err == nil || !strings.Contains(err.Error(), "ends in term 8") || p.n2.Stats().SnapshotsRefused != 1 {
			t.Errorf("got %v, want the follower to refuse", err)
		}
	})
}
