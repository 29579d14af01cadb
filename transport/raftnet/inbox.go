package raftnet

import (
	"time"

	"github.com/hashicorp/raft"
)

// Raft takes one request at a time, and syncs the entries of each. A leader cannot tell a slow disk from a
// long link, so it may have maxInFlight requests waiting here. With a sync for each, they would time out,
// and so would the repetitions behind them. So consecutive requests reach Raft as one.

// incoming is one request waiting for Raft.
type incoming struct {
	source  raft.ServerAddress
	kind    kind
	lazy    bool
	seq     uint64
	command any
	size    int
	arrived time.Time  // zero if the sender may not understand how long its request was held
	term    uint64     // the argument of Campaign
	merged  []incoming // later requests whose entries have been added to command; they get the same answer
}

// isUrgent reports whether a request keeps or elects a leader. Behind entries, each of which waits
// for the disk, it would delay an election, and keep a follower from learning of its leader.
func (in incoming) isUrgent() bool {
	req, ok := in.command.(*raft.AppendEntriesRequest)
	return electoral(in.kind) || ok && heartbeat(req)
}

// accept puts a request into the inbox, or drops it when Raft does not keep up.
func (g *Group) accept(in incoming) {
	if g.abstains.Load() && electoral(in.kind) {
		g.net.count.abstained.Add(1)
		g.reply(in, raft.RPCResponse{Error: errAbstains})
		return
	}
	if in.kind == kindTimeoutNow && g.net.resigned.Load() {
		g.reply(in, raft.RPCResponse{Error: errResigned}) // at once: the leader accepts no proposals until then
		return
	}
	queue := g.inbox
	if in.isUrgent() {
		queue = g.urgent
	}
	if held := g.inboxed.Add(int64(in.size)); held <= inboxBytes || in.isUrgent() {
		select {
		case queue <- in:
			return
		default:
		}
	}
	g.inboxed.Add(-int64(in.size))
	g.net.count.inboxFull.Add(1)
}

// next waits for the next request, urgent ones first. It returns false if the group ends.
func (g *Group) next() (in incoming, ok bool) {
	for in.command == nil {
		select {
		case in = <-g.urgent:
			continue
		default:
		}
		if req := g.commitRequest(); req != nil { // before new entries, which would make it wait for the disk
			return incoming{command: req}, true
		}
		inbox := g.inbox
		if g.unapplied.full() {
			inbox = nil
		} else if g.peeked.command != nil {
			in, g.peeked = g.peeked, incoming{}
			break
		}
		select {
		case in = <-g.urgent:
		case in = <-inbox:
		case <-g.unapplied.shrunk:
		case <-g.learnedMore:
		case <-g.stop:
			return in, false
		}
	}
	g.inboxed.Add(-int64(in.size))
	g.mergeWaiting(&in)
	return in, true
}

// mergeWaiting adds the entries of the waiting requests that continue in. The result is a request that
// the leader could have sent.
func (g *Group) mergeWaiting(in *incoming) {
	req, ok := in.command.(*raft.AppendEntriesRequest)
	if !ok || len(req.Entries) == 0 {
		return
	}
	for len(g.inbox) > 0 && len(in.merged) < inboxMessages {
		waiting := <-g.inbox // only this goroutine receives
		more, ok := waiting.command.(*raft.AppendEntriesRequest)
		if !ok || waiting.source != in.source || in.size+waiting.size > maxAppendBytes || !continues(req, more) {
			g.peeked = waiting
			return
		}
		g.inboxed.Add(-int64(waiting.size))
		req.Entries = append(req.Entries, more.Entries...)
		req.LeaderCommitIndex = max(req.LeaderCommitIndex, more.LeaderCommitIndex)
		in.size += waiting.size
		in.merged = append(in.merged, waiting)
	}
}

// continues reports whether next begins right after the last entry of req, and whether one request can have
// the entries of both.
func continues(req, next *raft.AppendEntriesRequest) bool {
	last := req.Entries[len(req.Entries)-1]
	return next.Term == req.Term && next.PrevLogEntry == last.Index && next.PrevLogTerm == last.Term &&
		len(req.Entries)+len(next.Entries) <= maxEntries
}
