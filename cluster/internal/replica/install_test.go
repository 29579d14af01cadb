package replica

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/cluster/internal/datadir"
	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/transport"
	"github.com/manykv/manykv/transport/certs"
	"github.com/manykv/manykv/transport/raftnet"
)

// led is a replica with a real Raft instance. The test acts as its leader.
type led struct {
	t      *testing.T
	r      *Replica
	peers  *fakePeers
	boss   *raftnet.Group
	self   raft.ServerAddress // the leader's
	source *fsm.Data          // the state of its snapshots
	mu     sync.Mutex
	nets   map[string]*raftnet.Net
	busy   sync.WaitGroup // goroutines that receive snapshots

	staging chan struct{} // the replica has begun to stage a snapshot
}

// underLeader opens a replica whose only peer is its leader.
func underLeader(t *testing.T) *led {
	t.Helper()
	s, r := alone(t)
	l := &led{t: t, r: r, peers: s.cfg.Peers.(*fakePeers), self: raftnet.Address("boss", 1), nets: make(map[string]*raftnet.Net), staging: make(chan struct{}, 1)}
	r.net = l.open(raft.ServerAddress(r.self), raftnet.Config{
		Holds: func(_ uint32, leaderTerm, index, term uint64) bool {
			return leaderTerm >= r.raft.Load().CurrentTerm() && r.snapshots.Holds(index, term)
		},
		Covered: func(uint32) (index, term uint64) { return r.snapshots.Last() },
		Stage: func(_ uint32, index, term uint64, data io.Reader) (*raftnet.Staged, error) {
			select {
			case l.staging <- struct{}{}:
			default:
			}
			return r.snapshots.Receive(index, term, data)
		},
	})
	l.boss = l.open(l.self, raftnet.Config{
		Stage: func(uint32, uint64, uint64, io.Reader) (*raftnet.Staged, error) { return nil, errors.New("unwanted") },
	}).Group(uint32(r.shard))
	r.servers.Servers = append(r.servers.Servers, raft.Server{ID: raft.ServerID(l.self), Address: l.self})
	testkit.Must(t, r.Open())
	t.Cleanup(func() { testkit.Must(t, r.Close()) })

	store, err := fsm.Open(fsm.Config{Dir: t.TempDir(), Fatal: func(err error) { t.Error(err) }})
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, store.Close()) })
	l.source, err = store.Data(r.shard)
	testkit.Must(t, err)
	return l
}

func (l *led) open(self raft.ServerAddress, cfg raftnet.Config) *raftnet.Net {
	l.t.Helper()
	node, _ := raftnet.Node(self)
	cfg.Self = self
	cfg.Sender = end{l, node}
	cfg.DialBulk = end{l, node}.DialBulk
	n, err := raftnet.Open(cfg)
	testkit.Must(l.t, err)
	l.mu.Lock()
	l.nets[node] = n
	l.mu.Unlock()
	l.t.Cleanup(func() { testkit.Must(l.t, n.Close()); l.busy.Wait() })
	return n
}

// end is one node's end of the connection between the two.
type end struct {
	l    *led
	node string
}

func (e end) peer(node string) *raftnet.Net {
	e.l.mu.Lock()
	defer e.l.mu.Unlock()
	return e.l.nets[node]
}

func (e end) Send(to string, _ transport.Queue, msg []byte) error {
	e.peer(to).Receive(certs.Identity{Role: certs.RoleNode, Name: e.node}, msg)
	return nil
}

func (e end) DialBulk(_ context.Context, to string) (net.Conn, error) {
	l, err := net.Listen("tcp4", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	defer l.Close()
	near, err := net.Dial("tcp4", l.Addr().String())
	if err != nil {
		return nil, err
	}
	far, err := l.Accept()
	if err != nil {
		return nil, errors.Join(err, near.Close())
	}
	e.l.busy.Go(func() {
		e.peer(to).ReceiveBulk(certs.Identity{Role: certs.RoleNode, Name: e.node}, lingering{far.(*net.TCPConn)})
	})
	return near, nil
}

// lingering is a stream whose answer arrives even if its data was not read completely, as on QUIC.
type lingering struct{ *net.TCPConn }

func (s lingering) Close() error {
	_ = s.CloseWrite()
	_, _ = io.Copy(io.Discard, s.TCPConn)
	return s.TCPConn.Close()
}

func (l *led) header() raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(l.self), Addr: []byte(l.self)}
}

// inTime repeats a call that was not answered in time on a busy machine, as leaders do.
func (l *led) inTime(call func() error) {
	l.t.Helper()
	err := call()
	for tries := 1; err != nil && tries < 10; tries++ {
		err = call()
	}
	testkit.Must(l.t, err)
}

// append sends entries of a term that follow an entry, as the leader of that term.
func (l *led) append(term uint64, after entryID, count int) raft.AppendEntriesResponse {
	l.t.Helper()
	return l.appendCommitted(term, after, count, 0)
}

// appendCommitted is append with the leader's commit index.
func (l *led) appendCommitted(term uint64, after entryID, count int, committed uint64) raft.AppendEntriesResponse {
	l.t.Helper()
	req := &raft.AppendEntriesRequest{
		RPCHeader: l.header(), Term: term, PrevLogEntry: after.index, PrevLogTerm: after.term, LeaderCommitIndex: committed,
	}
	for i := range count {
		req.Entries = append(req.Entries, &raft.Log{Index: after.index + 1 + uint64(i), Term: term, Type: raft.LogCommand})
	}
	var resp raft.AppendEntriesResponse
	l.inTime(func() error { return l.boss.AppendEntries("", raft.ServerAddress(l.r.self), req, &resp) })
	return resp
}

// entryID identifies a log entry.
type entryID struct{ index, term uint64 }

// install sends a snapshot up to an entry, as the leader of its term.
func (l *led) install(at entryID) error {
	l.t.Helper()
	l.source.Apply([]fsm.Entry{{Index: at.index, Term: at.term}})
	state, err := l.source.Stream()
	testkit.Must(l.t, err)
	defer state.Close()
	var resp raft.InstallSnapshotResponse
	err = l.boss.InstallSnapshot("", raft.ServerAddress(l.r.self), l.snapshotAt(at), &resp, state)
	if err == nil && !resp.Success {
		err = fmt.Errorf("answer %+v", resp)
	}
	return err
}

// snapshotAt returns the request to install a snapshot up to an entry.
func (l *led) snapshotAt(at entryID) *raft.InstallSnapshotRequest {
	return &raft.InstallSnapshotRequest{
		RPCHeader: l.header(), SnapshotVersion: raft.SnapshotVersionMax, Term: at.term,
		LastLogIndex: at.index, LastLogTerm: at.term,
		Configuration: raft.EncodeConfiguration(l.r.servers), ConfigurationIndex: 1,
	}
}

// A follower has uncommitted entries up to the end of the leader's snapshot, or beyond it. It must
// install the snapshot, continue from there, and not base its votes on the entries that the
// snapshot replaced.
func TestSnapshotThatTheLogContradicts(t *testing.T) {
	t.Parallel()
	const old, now = 2, 3 // terms
	for _, last := range []uint64{9, 10, 13} {
		t.Run(fmt.Sprintf("a log to %d, a snapshot at 10", last), func(t *testing.T) {
			t.Parallel()
			l := underLeader(t)
			if resp := l.append(old, entryID{1, 1}, int(last-1)); !resp.Success {
				t.Fatalf("the first entries: %+v", resp)
			}
			at := entryID{10, now}
			testkit.Eventually(t, func() string {
				if why := l.r.restartReason(t.Context()); why != "" { // as the control goroutine does
					testkit.Must(t, errors.Join(l.r.Close(), l.r.Open()))
				}
				if err := l.install(at); err != nil {
					return err.Error()
				}
				return ""
			})
			if resp := l.append(now, at, 0); !resp.Success || resp.LastLog != at.index {
				t.Errorf("after the snapshot: %+v, want success and entry %d the last", resp, at.index)
			}
			if resp := l.vote(now+1, entryID{last, old}); resp.Granted {
				t.Error("the replica voted for a candidate that lacks the snapshot's entries")
			}
			if resp := l.append(now+2, at, 2); !resp.Success || resp.LastLog != at.index { // before they were appended
				t.Errorf("the entries after the snapshot: %+v, want success", resp)
			}
			if resp := l.append(now+2, at, 2); !resp.Success || resp.LastLog != at.index+2 {
				t.Errorf("the same again: %+v, want success and entry %d the last", resp, at.index+2)
			}
		})
	}
}

// While a follower receives a snapshot, it gets the missing entries in another way and becomes the
// leader. It must drop the snapshot and continue to lead.
func TestSnapshotThatReachesALeader(t *testing.T) {
	t.Parallel()
	l := underLeader(t)
	go l.follow()
	const term = 2
	at := entryID{10, term}
	if resp := l.append(term, entryID{1, 1}, 3); !resp.Success {
		t.Fatalf("the first entries: %+v", resp)
	}
	l.source.Apply([]fsm.Entry{{Index: at.index, Term: at.term}})
	state, err := l.source.Stream()
	testkit.Must(t, err)
	defer state.Close()
	rest := make(chan struct{})
	sent := make(chan error, 1)
	go func() {
		var resp raft.InstallSnapshotResponse
		err := l.boss.InstallSnapshot("", raft.ServerAddress(l.r.self), l.snapshotAt(at), &resp, &lateReader{state, rest})
		if err == nil && (!resp.Success || resp.Term <= term) {
			err = fmt.Errorf("answer %+v, want success in the term that the replica leads", resp)
		}
		sent <- err
	}()
	<-l.staging
	if resp := l.append(term, entryID{4, term}, 10); !resp.Success {
		t.Fatalf("the entries that the snapshot covers: %+v", resp)
	}
	var resp raft.TimeoutNowResponse
	testkit.Must(t, l.boss.TimeoutNow("", raft.ServerAddress(l.r.self), &raft.TimeoutNowRequest{RPCHeader: l.header()}, &resp))
	testkit.Eventually(t, func() string {
		if l.r.Leader() != datadir.NodeOf(l.r.self) || !l.r.Leads() {
			return "the replica does not lead"
		}
		return ""
	})
	close(rest)
	if err := <-sent; err != nil {
		t.Error(err)
	}
	if got := l.r.Leader(); !l.r.Leads() || got != datadir.NodeOf(l.r.self) {
		t.Errorf("after the snapshot the replica leads: %v, and takes %q for the leader, want itself", l.r.Leads(), got)
	}
}

// lateReader blocks until rest is closed.
type lateReader struct {
	io.Reader
	rest chan struct{}
}

func (r *lateReader) Read(p []byte) (int, error) {
	<-r.rest
	return r.Reader.Read(p)
}

// follow makes the old leader vote for the replica and accept its entries.
func (l *led) follow() {
	for {
		select {
		case rpc := <-l.boss.Consumer():
			switch q := rpc.Command.(type) {
			case *raft.RequestVoteRequest:
				rpc.Respond(&raft.RequestVoteResponse{RPCHeader: l.header(), Term: q.Term, Granted: true}, nil)
			case *raft.AppendEntriesRequest:
				rpc.Respond(&raft.AppendEntriesResponse{RPCHeader: l.header(), Term: q.Term, LastLog: q.PrevLogEntry + uint64(len(q.Entries)), Success: true}, nil)
			default:
				rpc.Respond(nil, fmt.Errorf("unexpected %T", q))
			}
		case <-l.t.Context().Done():
			return
		}
	}
}

// vote requests a vote as a candidate whose log ends with an entry, and to which the old leader has
// transferred its leadership.
func (l *led) vote(term uint64, last entryID) raft.RequestVoteResponse {
	l.t.Helper()
	var resp raft.RequestVoteResponse
	l.inTime(func() error {
		return l.boss.RequestVote("", raft.ServerAddress(l.r.self), &raft.RequestVoteRequest{
			RPCHeader: l.header(), Term: term, LastLogIndex: last.index, LastLogTerm: last.term, LeadershipTransfer: true,
		}, &resp)
	})
	return resp
}
