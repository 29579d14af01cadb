package raftnet

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"time"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/transport"
)

// Once Raft has decided that a follower needs a snapshot, it offers its newest one until an offer
// succeeds. By then the follower may have got a snapshot from an earlier leader, or be receiving one. So
// no data is sent until the follower has accepted the offer, and has shown that the log would not do.

// Source is the data of a snapshot, with what an offer needs to know about it.
type Source interface {
	// LogContinues reports whether the local log has an entry and those after it, and returns its term.
	LogContinues(index uint64) (term uint64, ok bool)
	// SendTo is called before the wait for a slot. It prepares to continue an earlier attempt.
	SendTo(target raft.ServerAddress)
	// Begin is called before the first Read. It describes the data, which may be newer or older
	// than the snapshot that Raft has opened.
	Begin() (*raft.SnapshotMeta, error)
	// Answered reports that target has all entries up to an index, or has refused the snapshot if
	// that is 0. It must put the index into the raft.SnapshotMeta that was opened, from which
	// sendLatestSnapshot (replication.go, v1.7.3) then takes the follower's position.
	Answered(target raft.ServerAddress, index uint64)
}

// offer is one attempt to send a snapshot.
type offer struct {
	group  *Group
	target raft.ServerAddress
	args   *raft.InstallSnapshotRequest // as Raft has made it
	data   io.Reader
	source Source // data, if it is one
	seq    uint64

	conn    net.Conn
	answers *bufio.Reader // reads conn
}

// skip returns the answer for Raft if the snapshot need not be sent, and otherwise nil. That is so if
// the follower knows a later term, has the snapshot's last entry, or has an earlier one from which the
// log continues.
func (o *offer) skip() (*raft.InstallSnapshotResponse, error) {
	if o.source == nil || o.args.SnapshotVersion == copyVersion {
		return nil, nil
	}
	if err := checkTerms(o.args); err != nil {
		return nil, err
	}
	index := o.args.LastLogIndex
	resp, err := o.probe(index, o.args.LastLogTerm)
	if err == nil && !resp.Success && resp.Term == o.args.Term && resp.LastLog < index {
		index = resp.LastLog
		term, ok := o.source.LogContinues(index)
		if !ok || o.group.continuedAt(o.target) == index {
			return nil, nil
		}
		resp, err = o.probe(index, term)
	}
	switch {
	case err != nil:
		return nil, err
	case resp.Term > o.args.Term:
		return &raft.InstallSnapshotResponse{Term: resp.Term}, nil
	case !resp.Success:
		return nil, nil
	}
	o.group.continueAt(o.target, index)
	o.source.Answered(o.target, index)
	return &raft.InstallSnapshotResponse{Term: resp.Term, Success: true}, nil
}

// probe asks the follower whether it has an entry, with an empty AppendEntries. So Raft's own rules
// decide, in every version.
func (o *offer) probe(index, term uint64) (resp raft.AppendEntriesResponse, err error) {
	req := &raft.AppendEntriesRequest{
		RPCHeader: o.args.RPCHeader, Term: o.args.Term, Leader: o.args.Leader, PrevLogEntry: index, PrevLogTerm: term,
	}
	err = do(o.group, o.target, req, dispatch{queue: transport.QueueControl, timeout: appendTimeout}, &resp)
	return resp, err
}

// continuedAt returns the index at which a follower last skipped a snapshot, or 0. If Raft offers
// another one while the follower is still there, it has failed to read the entries that follow.
func (g *Group) continuedAt(target raft.ServerAddress) uint64 {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.follower(target).continuedAt
}

func (g *Group) continueAt(target raft.ServerAddress, index uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.follower(target).continuedAt = index
}

// sendPaced sends the snapshot as soon as the follower may get one (slowpeer.go).
func (o *offer) sendPaced() (*raft.InstallSnapshotResponse, error) {
	done, err := o.group.paceSnapshot(o.target)
	if err != nil {
		return nil, err
	}
	if o.source != nil {
		o.source.SendTo(o.target)
	}
	answer, err := o.sendInFreeSlot()
	done(err == nil && answer.Success)
	return answer, err
}

// sendInFreeSlot opens a stream, and sends the snapshot once a slot is free.
func (o *offer) sendInFreeSlot() (*raft.InstallSnapshotResponse, error) {
	g := o.group
	// Dial before waiting for a slot, so that an unreachable follower does not occupy one.
	conn, err := g.dialSnapshot(o.target)
	if err != nil {
		return nil, err
	}
	defer closeStream(conn)
	defer o.abortIfUnwanted(func() { closeStream(conn) })()
	if err := g.awaitSlot(); err != nil {
		return nil, err
	}
	defer func() { <-g.net.sending }()
	o.conn, o.answers = conn, bufio.NewReader(conn)
	req, err := o.request()
	if err != nil {
		return nil, err
	}
	return o.send(req)
}

// request returns the request that describes the data.
func (o *offer) request() (*raft.InstallSnapshotRequest, error) {
	if o.source == nil {
		return o.args, nil
	}
	meta, err := o.source.Begin()
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errSource, err)
	}
	req := *o.args
	req.LastLogIndex, req.LastLogTerm = meta.Index, meta.Term
	req.Configuration, req.ConfigurationIndex = raft.EncodeConfiguration(meta.Configuration), meta.ConfigurationIndex
	return &req, checkTerms(&req)
}

// send writes the request and, unless the follower answers it at once, the data.
func (o *offer) send(req *raft.InstallSnapshotRequest) (*raft.InstallSnapshotResponse, error) {
	g, out := o.group, &streamWriter{w: o.conn}
	waits := o.source != nil
	frame, _ := g.net.encode(o.target, record{kind: kindInstallSnapshot, lazy: waits, shard: g.shard, seq: o.seq}, req)
	sendErr := out.envelope(frame)
	if waits && sendErr == nil && o.answersInTime() {
		msg, err := o.readAnswer(refusalTimeout)
		if err != nil {
			return nil, err
		}
		if msg != nil {
			return o.conclude(req, msg)
		}
		// Another sender may have finished since the last probe. None can while this stream is accepted.
		if answer, err := o.skip(); answer != nil || err != nil {
			return answer, err
		}
	}
	if sendErr == nil {
		sendErr = out.copy(o.data)
		g.net.count.snapshotBytesSent.Add(out.total)
	}
	if errors.Is(sendErr, errSource) {
		return nil, sendErr
	}
	wait := snapshotTimeout
	if sendErr != nil {
		wait = refusalTimeout
	}
	msg, err := o.readAnswer(wait)
	if msg == nil && err == nil { // a late acceptance
		msg, err = o.readAnswer(wait)
	}
	switch {
	case msg != nil: // it counts even if sending failed: a follower that does not need the data stops reading
		return o.conclude(req, msg)
	case sendErr != nil:
		return nil, sendErr
	}
	return nil, fmt.Errorf("no answer: %w", cmp.Or(err, badStream("accepted twice")))
}

// answersInTime reports whether the follower has accepted or refused the request. Older versions
// just wait for the data. The first release does so in Raft's main loop, where it answers no probe.
func (o *offer) answersInTime() bool {
	if o.conn.SetReadDeadline(time.Now().Add(acceptTimeout)) != nil {
		return true // readAnswer reports it
	}
	_, err := o.answers.Peek(1)
	return !errors.Is(err, os.ErrDeadlineExceeded)
}

// conclude passes on the follower's final answer to a request.
func (o *offer) conclude(req *raft.InstallSnapshotRequest, msg any) (*raft.InstallSnapshotResponse, error) {
	answer, answered := msg.(*raft.InstallSnapshotResponse)
	var held uint64
	if answered && answer.Success {
		held = req.LastLogIndex
		o.group.net.count.snapshotsSent.Add(1)
	}
	if o.source != nil {
		o.source.Answered(o.target, held)
	}
	if !answered {
		return nil, fmt.Errorf("refused: %q", msg.(*failure).text) // readAnswer returns no other type
	}
	return answer, nil
}

// readAnswer returns a failure, an InstallSnapshotResponse, or nil for an acceptance.
func (o *offer) readAnswer(wait time.Duration) (any, error) {
	g, sent := o.group, time.Now()
	if err := o.conn.SetReadDeadline(sent.Add(wait)); err != nil {
		return nil, err
	}
	in := &streamReader{r: o.answers}
	source, destination, rec, err := in.envelope()
	if err != nil {
		return nil, err
	}
	if age := time.Since(sent); age > wait { // see request.check
		g.net.count.late.Add(1)
		return nil, fmt.Errorf("it is %v old, want at most %v", age, wait)
	}
	if string(source) != string(o.target) || string(destination) != string(g.net.cfg.Self) || rec.shard != g.shard || rec.seq != o.seq {
		return nil, badStream("from %q to %q, shard %d, number %d; want %q, %q, %d, %d",
			source, destination, rec.shard, rec.seq, o.target, g.net.cfg.Self, g.shard, o.seq)
	}
	if rec.kind != kindInstallSnapshotAnswer && rec.kind != kindFailure {
		return nil, badStream("message of kind %d, want %d or %d", rec.kind, kindInstallSnapshotAnswer, kindFailure)
	}
	msg, err := decodeMessage(rec.kind, rec.body)
	if err != nil {
		return nil, badStream("%w", err)
	}
	if !headerNames(msg, o.target) {
		g.net.count.forged.Add(1)
		return nil, badStream("its header does not name %s", o.target)
	}
	if rec.lazy {
		return nil, nil
	}
	return msg, nil
}
