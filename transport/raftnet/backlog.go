package raftnet

import (
	"bytes"
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

// Raft passes the transport at most MaxAppendEntries at a time. With single requests, it then waits for a round
// trip; with a pipeline, for the next proposal or CommitTimeout. So if a follower lacks more, the group reads on in
// the log, and sends it all through a pipeline. Raft continues after the last entry in args, which it reads again
// after the call (replicateTo and pipelineSend in replication.go, v1.7.3).

// maxCatchUpTime is how long a single request goes on sending. Raft learns of the progress only when the
// call returns, and repeats all of it after a failure. Each call leaves the link idle for up to two round trips.
const maxCatchUpTime = 2 * time.Second

// backlog is the entries that a follower lacks, up to the end of the log when Raft made its call.
type backlog struct {
	*local
	group  *Group
	target raft.ServerAddress
	window *sendWindow               // nil: only the pipeline limits the messages
	rest   raft.AppendEntriesRequest // has the entries that were read, but not sent
	end    uint64
}

// backlogOf returns the backlog that begins with args. It returns nil if args has all entries of the log, and
// at most maxBytes. Otherwise the backlog takes over the entries.
func (g *Group) backlogOf(target raft.ServerAddress, args *raft.AppendEntriesRequest, maxBytes int) *backlog {
	l, n := g.local.Load(), len(args.Entries)
	if l == nil || n == 0 {
		return nil
	}
	end := l.raft.LastIndex()
	if end <= args.Entries[n-1].Index && payloadSize(args.Entries) <= maxBytes {
		return nil
	}
	b := &backlog{local: l, group: g, target: target, rest: *args, end: end}
	args.Entries = nil
	if node, ok := Node(target); ok && !g.net.cfg.Urgent(g.shard) {
		if p := g.net.peer(node); p != nil {
			b.window = p.window
		}
	}
	return b
}

// read reads enough entries for the largest message, and reports whether there is anything to send.
// It leaves entries that it cannot read to Raft, which knows what to do about them.
func (b *backlog) read() bool {
	rest := &b.rest
	index := rest.PrevLogEntry + uint64(len(rest.Entries)) + 1
	for size := payloadSize(rest.Entries); index <= b.end && size < maxAppendBytes && len(rest.Entries) < maxEntries; index++ {
		e := b.entry(index)
		if e == nil {
			b.end = index - 1
			break
		}
		rest.Entries = append(rest.Entries, e)
		size += len(e.Data) + len(e.Extensions)
	}
	// A leader that has just started knows no commit index until this follower has caught up, if it needs
	// it for a majority. The follower would then queue its whole backlog for its state machine at once.
	covered, _ := b.group.net.cfg.Covered(b.group.shard)
	rest.LeaderCommitIndex = max(b.raft.CommitIndex(), covered)
	// Raft raises its term before another leader changes its log. So if the term is still the same after the
	// reads, the entries and the commit index are those of this term's leader.
	if b.raft.State() != raft.Leader || b.raft.CurrentTerm() != rest.Term {
		return false
	}
	withholdRemoval(b.target, rest)
	return len(rest.Entries) > 0
}

// entry returns a copy of an entry, or nil. The original may keep megabytes of the journal in memory.
func (b *backlog) entry(index uint64) *raft.Log {
	e := new(raft.Log)
	if b.log.GetLog(index, e) != nil {
		return nil
	}
	// A truncated log may show a no-op in place of the snapshot's last entry. Then the entry before it is gone.
	if e.Type == raft.LogNoop && b.log.GetLog(index-1, new(raft.Log)) != nil {
		return nil
	}
	e.Data, e.Extensions = bytes.Clone(e.Data), bytes.Clone(e.Extensions)
	return e
}

// send sends the next message when there is room for it. For Raft, the future's request has only
// the position of the last entry.
func (b *backlog) send(p *appendPipeline) (*future, error) {
	part := b.rest
	n := fitting(part.Entries, maxAppendBytes)
	var room *grant
	if b.window != nil {
		p.awaitRoom() // first, so that other shards can use the window meanwhile
		room = b.window.acquire(part.Entries, b.group.stop)
		if room == nil {
			return nil, raft.ErrTransportShutdown
		}
		n = room.count
	}
	if n < len(part.Entries) {
		b.group.net.count.shortened.Add(1)
	}
	part.Entries = part.Entries[:n]
	last := &raft.Log{Index: part.Entries[n-1].Index, Term: part.Entries[n-1].Term}
	f := newFuture(&raft.AppendEntriesRequest{Term: part.Term, Entries: []*raft.Log{last}}, new(raft.AppendEntriesResponse))
	if err := p.send(&part, &flight{future: f, last: true, grant: room}); err != nil {
		return nil, err
	}
	b.rest.PrevLogEntry, b.rest.PrevLogTerm = last.Index, last.Term
	b.rest.Entries = slices.Delete(b.rest.Entries, 0, n)
	return f, nil
}

// drain sends a backlog through Raft's pipeline, in which each message gets its own answer.
func (p *appendPipeline) drain(b *backlog, args *raft.AppendEntriesRequest) (raft.AppendFuture, error) {
	if args.PrevLogEntry >= args.LeaderCommitIndex {
		b.window = nil // these are current writes, whose callers may be waiting for this follower
	}
	var newest *future
	for b.read() {
		var err error
		if newest, err = b.send(p); err != nil {
			return nil, err
		}
	}
	if newest == nil {
		return nil, raft.ErrPipelineShutdown
	}
	args.Entries = newest.args.Entries
	return newest, nil
}

// catchUp sends a backlog in place of a single request. It first asks whether the logs match, without
// entries: Raft may need many attempts to find out where, and a replica that is down must not occupy the window.
func (g *Group) catchUp(b *backlog, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	began := time.Now()
	err := do(g, b.target, args, dispatch{queue: g.entryQueue(), timeout: appendTimeout, probe: true}, resp)
	if err != nil || !resp.Success {
		return err
	}
	p, err := g.openPipeline(b.target)
	if err != nil {
		return err
	}
	defer p.end()
	p.minResponseTime = time.Since(began) // nothing else uses p yet
	b.window.noteProbe(p.minResponseTime)
	var futures []*future
	for time.Since(began) < maxCatchUpTime && b.read() {
		var f *future
		if f, err = b.send(p); err != nil {
			break // an earlier message may have a better reason
		}
		futures = append(futures, f)
		for len(p.done) > 0 { // the pipeline ends if nobody reads
			<-p.done
		}
	}
	for _, f := range futures {
		if err := f.Error(); err != nil {
			return err
		}
		*resp, args.Entries = *f.resp, f.args.Entries
		if !resp.Success {
			return nil
		}
	}
	return err
}
