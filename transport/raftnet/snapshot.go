package raftnet

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/transport/certs"
)

// InstallSnapshot sends data to target on a bulk stream, and waits until target has installed it.
// The state may be larger or smaller than args.Size. If reading data fails, the stream is aborted
// and target keeps its state. If data is a Source, it is sent only if target needs it.
func (g *Group) InstallSnapshot(_ raft.ServerID, target raft.ServerAddress, args *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	if !g.enter() {
		return raft.ErrTransportShutdown
	}
	defer g.work.Done()
	if g.isAbsent(target, args.Term) {
		return g.awaitReturn(target, args.Term)
	}
	o := &offer{group: g, target: target, args: args, data: data, seq: g.net.seq.Add(1)}
	o.source, _ = data.(Source)
	answer, err := o.skip()
	if answer == nil && err == nil {
		answer, err = o.sendPaced()
	}
	if err != nil {
		select {
		case <-g.stop:
			return raft.ErrTransportShutdown
		default:
			return fmt.Errorf("raftnet: snapshot for %s: %w", target, err)
		}
	}
	*resp = *answer
	return nil
}

func (g *Group) dialSnapshot(target raft.ServerAddress) (net.Conn, error) {
	node, ok := Node(target)
	if !ok {
		return nil, fmt.Errorf("bad server address: got %q, want <node>@<%d hex digits>", target, storageDigits)
	}
	ctx, cancel := context.WithTimeout(context.Background(), snapshotDialTimeout)
	defer cancel()
	defer g.atEnd(cancel)()
	return g.net.cfg.DialBulk(ctx, node)
}

// awaitSlot waits for a slot to send a snapshot.
func (g *Group) awaitSlot() error {
	timer := time.NewTimer(snapshotSlotTimeout)
	defer timer.Stop()
	select {
	case g.net.sending <- struct{}{}:
		return nil
	case <-g.stop:
		return raft.ErrTransportShutdown
	case <-timer.C:
		return fmt.Errorf("busy: %d snapshots are being sent, none ended within %v", snapshotsOut, snapshotSlotTimeout)
	}
}

// ReceiveBulk handles one bulk stream that an authenticated node opened; it is the transport's
// Config.Bulk. It returns when the snapshot on the stream has been answered, or when the stream or
// the group has ended, and closes conn.
func (n *Net) ReceiveBulk(from certs.Identity, conn net.Conn) {
	defer closeStream(conn)
	in := &streamReader{r: conn}
	source, destination, rec, err := in.envelope()
	if err != nil {
		n.streamFailed(from, err)
		return
	}
	src, ok := n.addressed(from, source, destination)
	if !ok {
		return
	}
	if rec.kind != kindInstallSnapshot {
		n.malformed(from, fmt.Errorf("message of kind %d on a bulk stream, want %d", rec.kind, kindInstallSnapshot))
		return
	}
	msg, ok := n.decode(from, src, rec)
	if !ok {
		return
	}
	req := msg.(*raft.InstallSnapshotRequest)
	if rec.lazy {
		accepted := func() { n.answerSnapshot(conn, src, rec, acknowledgement(req, req.Term)) }
		in.r = &accepting{Reader: conn, accept: sync.OnceFunc(accepted)}
	}
	resp, err := n.install(from, rec.shard, req, in, conn)
	if err != nil {
		n.count.snapshotsRefused.Add(1)
		resp = raft.RPCResponse{Error: err}
	}
	n.answerSnapshot(conn, src, record{shard: rec.shard, seq: rec.seq}, resp)
}

// accepting is a stream whose sender waits to be asked for the data. The first Read asks, so every
// check that needs no data comes before.
type accepting struct {
	io.Reader
	accept func()
}

func (a *accepting) Read(b []byte) (int, error) {
	a.accept()
	return a.Reader.Read(b)
}

// install receives and installs a snapshot, or returns why it did not.
func (n *Net) install(from certs.Identity, shard uint32, req *raft.InstallSnapshotRequest, in *streamReader, conn net.Conn) (raft.RPCResponse, error) {
	if err := checkTerms(req); err != nil {
		return raft.RPCResponse{}, err
	}
	if req.SnapshotVersion == copyVersion {
		return n.receiveData(from, shard, in, func(data io.Reader) (raft.RPCResponse, error) { return n.keepCopy(shard, req, data) })
	}
	g := n.group(shard)
	if g == nil {
		n.count.noGroup.Add(1)
		return raft.RPCResponse{}, fmt.Errorf("no replica of shard %d here", shard)
	}
	if resp, ok := g.needless(req, req.Term); ok {
		return resp, nil
	}
	return n.receiveData(from, shard, in, func(data io.Reader) (raft.RPCResponse, error) { return g.install(req, data, conn) })
}

// checkTerms refuses a snapshot that a deposed leader has taken in a later term than the one it led. A
// follower that installed it would accept that leader's entries after those of its successor.
func checkTerms(req *raft.InstallSnapshotRequest) error {
	if req.LastLogTerm > req.Term {
		return fmt.Errorf("the snapshot ends in term %d, want at most its sender's term, %d", req.LastLogTerm, req.Term)
	}
	return nil
}

// receiveData passes the data of a snapshot to take, if a slot is free.
func (n *Net) receiveData(
	from certs.Identity, shard uint32, in *streamReader, take func(io.Reader) (raft.RPCResponse, error),
) (raft.RPCResponse, error) {
	select {
	case n.taking <- struct{}{}:
		defer func() { <-n.taking }()
	default:
		return raft.RPCResponse{}, fmt.Errorf("busy: %d snapshots are being installed, which is the most", snapshotsIn)
	}
	// Two streams for one replica are from two senders, or from one that has given up the first stream.
	if _, busy := n.installing.LoadOrStore(shard, true); busy {
		return raft.RPCResponse{}, fmt.Errorf("busy: another snapshot of shard %d is being installed", shard)
	}
	defer n.installing.Delete(shard)
	data := newSnapshotReader(in, func(bytes int) { n.count.snapshotBytesReceived.Add(uint64(bytes)) })
	resp, err := take(refusable{data, n, shard})
	if data.err != nil && !errors.Is(data.err, io.EOF) {
		n.streamFailed(from, data.err)
	}
	if err != nil {
		return resp, err
	}
	if answer, ok := resp.Response.(*raft.InstallSnapshotResponse); ok && resp.Error == nil && answer.Success {
		n.count.snapshotsReceived.Add(1)
	}
	return resp, nil
}

// needless acknowledges a snapshot, in the given term, if the replica already has everything in it,
// which the leader does not know yet. Installing it would set Raft back, and if it were refused,
// the leader would resend it forever.
func (g *Group) needless(req *raft.InstallSnapshotRequest, term uint64) (resp raft.RPCResponse, ok bool) {
	if !g.net.cfg.Holds(g.shard, term, req.LastLogIndex, req.LastLogTerm) {
		return raft.RPCResponse{}, false
	}
	return acknowledgement(req, term), true
}

func acknowledgement(req *raft.InstallSnapshotRequest, term uint64) raft.RPCResponse {
	header := raft.RPCHeader{ProtocolVersion: req.ProtocolVersion}
	return raft.RPCResponse{Response: &raft.InstallSnapshotResponse{RPCHeader: header, Term: term, Success: true}}
}

// refusable is a snapshot stream that fails as soon as its replica refuses data; see Config.Refuses.
type refusable struct {
	io.Reader
	net   *Net
	shard uint32
}

func (r refusable) Read(b []byte) (int, error) {
	if err := r.net.cfg.Refuses(r.shard); err != nil {
		return 0, err
	}
	return r.Reader.Read(b)
}

// install receives a snapshot and makes Raft install it. When the group ends, conn is closed.
func (g *Group) install(req *raft.InstallSnapshotRequest, data io.Reader, conn net.Conn) (raft.RPCResponse, error) {
	if !g.enter() {
		return raft.RPCResponse{}, raft.ErrTransportShutdown
	}
	defer g.work.Done()
	defer g.atEnd(func() { closeStream(conn) })()
	staged, err := g.net.cfg.Stage(g.shard, req.LastLogIndex, req.LastLogTerm, data)
	if err != nil {
		return raft.RPCResponse{}, err
	}
	defer staged.Release()
	for {
		local := *req
		local.Size = int64(len(staged.Token))
		g.awaitSynced(req.LastLogIndex)
		resp, err := g.askRaft(&local, bytes.NewReader(staged.Token)) // bypasses the inbox
		answer, ok := resp.Response.(*raft.InstallSnapshotResponse)
		if err != nil || resp.Error != nil || !ok || answer.Success || answer.Term <= req.Term {
			return resp, err
		}
		// There was an election meanwhile, and Raft refuses leaders of earlier terms. But the
		// contents of a snapshot are committed in all later terms, too: it is offered again in the
		// new term, without a leader, and the answer tells the sender that term. If this replica is
		// the new leader, it already has everything that is committed, and must stay leader.
		if resp, ok := g.needless(req, answer.Term); ok {
			return resp, nil
		}
		later := *req
		later.Term = answer.Term
		later.Leader = nil
		later.ID = nil
		later.Addr = nil
		req = &later
	}
}

func (n *Net) answerSnapshot(conn net.Conn, to raft.ServerAddress, rec record, resp raft.RPCResponse) {
	msg := answerOf(resp)
	frame, _ := n.encode(to, record{kind: messageKind(msg), lazy: rec.lazy, shard: rec.shard, seq: rec.seq}, msg)
	out := &streamWriter{w: conn}
	if err := out.envelope(frame); err != nil {
		n.cfg.Logger.Debug("answer to a snapshot not sent", slog.String("to", string(to)), slog.Any("error", err))
	}
}

// streamFailed distinguishes a damaged stream from one that only ended, with its connection or
// because its sender failed.
func (n *Net) streamFailed(from certs.Identity, err error) {
	if errors.Is(err, errBadStream) {
		n.malformed(from, err)
		return
	}
	n.cfg.Logger.Debug("snapshot cut off", slog.String("from", from.String()), slog.Any("error", err))
}

// closeStream closes a stream. Close never fails for the transport's streams.
func closeStream(conn net.Conn) { _ = conn.Close() }
