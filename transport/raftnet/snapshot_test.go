package raftnet

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// installer makes a goroutine act as Raft for g. It installs snapshots as Raft's installSnapshot
// does: it reads, compares, drains and answers.
func installer(g *Group, keep func(state []byte)) {
	node, _ := Node(g.LocalAddr())
	go func() {
		for {
			select {
			case rpc := <-g.Consumer():
				req, ok := rpc.Command.(*raft.InstallSnapshotRequest)
				if !ok {
					rpc.Respond(follower(node)(rpc.Command))
					continue
				}
				var sink bytes.Buffer
				n, err := io.Copy(&sink, rpc.Reader)
				if err == nil && n != req.Size {
					err = errors.New("short read")
				}
				if err == nil {
					keep(append([]byte{}, sink.Bytes()...))
				}
				_, _ = io.Copy(io.Discard, rpc.Reader)
				rpc.Respond(&raft.InstallSnapshotResponse{Term: req.Term, Success: err == nil}, err)
			case <-g.stop:
				return
			}
		}
	}()
}

// install makes the call that Raft on n1 would make.
func (p *pair) install(data io.Reader) (raft.InstallSnapshotResponse, error) {
	return installOn(p.g1, data)
}

func installOn(g *Group, data io.Reader) (raft.InstallSnapshotResponse, error) {
	var resp raft.InstallSnapshotResponse
	err := g.InstallSnapshot("", server("n2"), goldenRequest(), &resp, data)
	return resp, err
}

// several returns n bytes that differ by position.
func several(n int) []byte {
	b := make([]byte, 0, n+8)
	for i := uint64(1); len(b) < n; i++ {
		b = binary.LittleEndian.AppendUint64(b, i*0x9e3779b97f4a7c15)
	}
	return b[:n]
}

func TestSnapshotIsInstalled(t *testing.T) {
	inPair(t, func(t *testing.T, p *pair) {
		var installed []byte
		installer(p.g2, func(state []byte) { installed = state })
		state := several(5<<20 + 3)
		for range snapshotsOut + 1 { // slots are returned
			got, err := p.install(bytes.NewReader(state))
			if err != nil || !got.Success || got.Term != 7 {
				t.Fatalf("got %+v, %v; want success", got, err)
			}
			if !bytes.Equal(installed, state) {
				t.Fatalf("installed %d bytes, want the %d that were sent", len(installed), len(state))
			}
		}
		const times = snapshotsOut + 1
		if s := p.n1.Stats(); s.SnapshotsSent != times || s.SnapshotBytesSent != times*uint64(len(state)) {
			t.Errorf("n1 counted %d snapshots and %d bytes", s.SnapshotsSent, s.SnapshotBytesSent)
		}
		if s := p.n2.Stats(); s.SnapshotsReceived != times || s.SnapshotBytesReceived != times*uint64(len(state)) || s.SnapshotsRefused != 0 {
			t.Errorf("n2 counted %d snapshots, %d bytes and %d refused", s.SnapshotsReceived, s.SnapshotBytesReceived, s.SnapshotsRefused)
		}
	})
}

// A follower that already has everything in the snapshot reports that. Its Raft does not get the
// snapshot, and the leader continues from there.
func TestSnapshotThatIsHeld(t *testing.T) {
	inPair(t, func(t *testing.T, p *pair) {
		installer(p.g2, func(state []byte) { t.Errorf("installed %d bytes", len(state)) })
		req := goldenRequest()
		p.n2.cfg.Holds = func(shard uint32, leaderTerm, index, term uint64) bool {
			return shard == p.g2.shard && index == req.LastLogIndex && term == req.LastLogTerm
		}
		for _, size := range []int{0, 100, 4 * window} {
			got, err := p.install(bytes.NewReader(several(size)))
			if err != nil || !got.Success || got.Term != req.Term {
				t.Errorf("of %d bytes: got %+v, %v; want success in term %d", size, got, err, req.Term)
			}
		}
		if s := p.n2.Stats(); s.SnapshotsReceived != 0 || s.SnapshotsRefused != 0 {
			t.Errorf("n2 counted %d snapshots and %d refused, want none", s.SnapshotsReceived, s.SnapshotsRefused)
		}
	})
}

func TestAnswerOfRaftIsTold(t *testing.T) {
	for _, c := range []struct {
		name   string
		answer func(rpc raft.RPC)
		resp   raft.InstallSnapshotResponse
		err    string
	}{
		{"newer term", func(rpc raft.RPC) {
			io.Copy(io.Discard, rpc.Reader)
			rpc.Respond(&raft.InstallSnapshotResponse{Term: 9}, nil)
		}, raft.InstallSnapshotResponse{Term: 9}, ""},
		{"error", func(rpc raft.RPC) {
			io.Copy(io.Discard, rpc.Reader)
			rpc.Respond(nil, errors.New("disk full"+strings.Repeat("!", maxFailureText)))
		}, raft.InstallSnapshotResponse{}, "disk full!"},
		// Raft drains the snapshots that it refuses, except those that it refuses because of their
		// header.
		{"error before the end", func(rpc raft.RPC) {
			rpc.Respond(nil, errors.New("protocol version"))
		}, raft.InstallSnapshotResponse{}, "protocol version"},
		{"answer of another server", func(rpc raft.RPC) {
			io.Copy(io.Discard, rpc.Reader)
			rpc.Respond(&raft.InstallSnapshotResponse{RPCHeader: header("n3"), Success: true}, nil)
		}, raft.InstallSnapshotResponse{}, "does not name"},
	} {
		t.Run(c.name, func(t *testing.T) {
			inPair(t, func(t *testing.T, p *pair) {
				go func() {
					for {
						select {
						case rpc := <-p.g2.Consumer():
							c.answer(rpc)
						case <-p.g2.stop:
							return
						}
					}
				}()
				got, err := p.install(bytes.NewReader(several(4 * window)))
				if c.err == "" && (err != nil || got.Term != c.resp.Term || got.Success) {
					t.Errorf("got %+v, %v; want %+v", got, err, c.resp)
				}
				if c.err != "" && (err == nil || !strings.Contains(err.Error(), c.err)) {
					t.Errorf("got %+v, %v; want an error with %q", got, err, c.err)
				}
				if got := p.n1.Stats().SnapshotsSent; got != 0 {
					t.Errorf("counted %d snapshots sent, want none", got)
				}
			})
		})
	}
}

// An election during the transfer of a snapshot does not waste it: it is installed in the later
// term, which its sender learns.
func TestSnapshotOutlivesAnElection(t *testing.T) {
	inPair(t, func(t *testing.T, p *pair) {
		sent := goldenRequest()
		now := sent.Term + 2
		var offers []raft.InstallSnapshotRequest
		released := 0
		p.n2.cfg.Stage = func(_ uint32, index, term uint64, data io.Reader) (*Staged, error) {
			if index != sent.LastLogIndex || term != sent.LastLogTerm {
				t.Errorf("staged up to entry %d of term %d, want %d of %d", index, term, sent.LastLogIndex, sent.LastLogTerm)
			}
			_, err := io.Copy(io.Discard, data)
			return &Staged{Token: []byte("token"), Release: func() { released++ }}, err
		}
		answerAll(p.g2, func(command any) (any, error) {
			req := command.(*raft.InstallSnapshotRequest)
			offers = append(offers, *req)
			if released != 0 {
				t.Error("released before raft has answered")
			}
			return &raft.InstallSnapshotResponse{Term: now, Success: req.Term >= now}, nil
		})
		got, err := p.install(bytes.NewReader(several(3 * maxChunkBytes)))
		if err != nil || !got.Success || got.Term != now {
			t.Errorf("got %+v, %v; want success in term %d", got, err, now)
		}
		p.busy.Wait()
		if released != 1 {
			t.Errorf("released %d times, want once", released)
		}
		if len(offers) != 2 || offers[0].Term != sent.Term || offers[1].Term != now {
			t.Fatalf("offered %+v, want it in terms %d and %d", offers, sent.Term, now)
		}
		again := offers[1]
		if len(again.ID)+len(again.Addr)+len(again.Leader) != 0 || again.Size != int64(len("token")) {
			t.Errorf("offered again as %+v, want no leader and the size of the token", again)
		}
	})
}

// If the leader cannot read its snapshot, the follower must notice that, too.
func TestFailedSnapshotIsNotInstalled(t *testing.T) {
	inPair(t, func(t *testing.T, p *pair) {
		installer(p.g2, func(state []byte) { t.Errorf("installed %d bytes", len(state)) })
		for _, before := range []int{0, 100, maxChunkBytes, 3 * window} {
			data := io.MultiReader(bytes.NewReader(several(before)), failingReader{io.ErrUnexpectedEOF})
			if got, err := p.install(data); !errors.Is(err, errSource) || !errors.Is(err, io.ErrUnexpectedEOF) {
				t.Errorf("after %d bytes: got %+v, %v; want the error of the source", before, got, err)
			}
			p.busy.Wait() // until the follower has seen the end, because it accepts one at a time
		}
		if s := p.n2.Stats(); s.SnapshotsReceived != 0 || s.DroppedMalformed != 0 {
			t.Errorf("n2 counted %d snapshots and %d malformed", s.SnapshotsReceived, s.DroppedMalformed)
		}
		if isInstalling(p.g2) || len(p.n2.taking) != 0 {
			t.Error("the places of failed snapshots are still taken")
		}
	})
}

func TestDamagedSnapshotIsTold(t *testing.T) {
	inPair(t, func(t *testing.T, p *pair) {
		installer(p.g2, func(state []byte) { t.Errorf("installed %d bytes", len(state)) })
		p.bulk = func(string, string) (near, far net.Conn) {
			near, far = newStream()
			return &mangled{Conn: near, mangle: func(piece int, b []byte) ([]byte, bool) {
				b = bytes.Clone(b)
				if piece == 2 {
					b[100] ^= 1
				}
				return b, false
			}}, far
		}
		_, err := p.install(bytes.NewReader(several(3 * maxChunkBytes)))
		if err == nil || !strings.Contains(err.Error(), "refused") || !strings.Contains(err.Error(), "checksum after chunk") {
			t.Errorf("got %v, want n2's complaint about a checksum", err)
		}
		if got := p.n2.Stats().DroppedMalformed; got != 1 {
			t.Errorf("n2 counted %d malformed, want 1", got)
		}
	})
}

// Closing either group ends a transfer at once, in any state.
func TestCloseEndsSnapshots(t *testing.T) {
	sides := map[string]func(p *pair) *Group{
		"leader":   func(p *pair) *Group { return p.g1 },
		"follower": func(p *pair) *Group { return p.g2 },
	}
	for _, c := range []struct {
		name string
		raft func(g *Group) // what the follower's Raft does
	}{
		{"raft does not take it", func(*Group) {}},
		{"raft does not read", func(g *Group) { holder(g) }},
		{"raft reads", func(g *Group) {
			began := holder(g)
			go func() {
				select {
				case rpc := <-began:
					_, err := io.Copy(io.Discard, rpc.Reader)
					rpc.Respond(nil, err)
				case <-g.stop:
				}
			}()
		}},
		{"raft restores", func(g *Group) {
			began := holder(g)
			go func() {
				select {
				case rpc := <-began:
					io.Copy(io.Discard, rpc.Reader)
				case <-g.stop:
				}
			}()
		}},
	} {
		for side, group := range sides {
			t.Run(c.name+", closing the "+side, func(t *testing.T) {
				inPair(t, func(t *testing.T, p *pair) {
					c.raft(p.g2)
					var data io.Reader = bytes.NewReader(several(4 * window))
					if c.name == "raft reads" { // forever
						data = endless{}
					}
					done := make(chan error, 1)
					go func() {
						_, err := p.install(data)
						done <- err
					}()
					if c.name != "raft reads" {
						synctest.Wait()
					} else {
						for p.n2.Stats().SnapshotBytesReceived < 10<<20 {
							time.Sleep(time.Millisecond)
						}
					}
					start := time.Now()
					group(p).Close()
					err := <-done
					if shut := errors.Is(err, raft.ErrTransportShutdown); err == nil || shut != (side == "leader") {
						t.Errorf("got %v", err)
					}
					if side == "follower" { // otherwise Raft may continue with what it has
						p.busy.Wait()
					}
					if took := time.Since(start); took > time.Millisecond { // one Read of endless
						t.Errorf("closing took %v, want no time", took)
					}
					if _, err := installOn(group(p), data); side == "leader" && !errors.Is(err, raft.ErrTransportShutdown) {
						t.Errorf("snapshot of a closed group: got %v, want %v", err, raft.ErrTransportShutdown)
					}
				})
			})
		}
	}
}

// endless is a snapshot without end, of a MiB in 4 ms.
type endless struct{}

func (endless) Read(b []byte) (int, error) {
	time.Sleep(time.Millisecond) // fake time
	return len(b), nil
}

func isInstalling(g *Group) bool {
	_, installing := g.net.installing.Load(g.shard)
	return installing
}
