package raftnet

import (
	"errors"

	"github.com/hashicorp/raft"
)

// A leader waits up to appendTimeout for the answer to each AppendEntries, and sends nothing else
// meanwhile. If the follower's process ends, its answer never arrives, and the next process may
// have to wait for seconds until it receives entries. So such requests fail early, and Raft repeats
// them.

// errOpened is the answer to a request that arrived before the replica was open.
var errOpened = errors.New("the replica has just been opened")

// maxMissed limits the shards in Net.missed. A cluster has fewer.
const maxMissed = 1024

// ConnectionLost fails the requests that send entries to a node whose connection has ended.
func (n *Net) ConnectionLost(node string) {
	n.mu.RLock()
	defer n.mu.RUnlock()
	for _, g := range n.groups {
		g.connectionLost(node)
	}
}

func (g *Group) connectionLost(node string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for seq, c := range g.pending {
		if to, _ := Node(c.target); to == node && c.kind == kindAppendEntries {
			delete(g.pending, seq) // removed, so that a late answer is ignored
			c.complete(c, &failure{text: "the connection has ended"})
		}
	}
}

// miss records a request for a shard without a group. It is answered when there is a group. Its
// leader ignores an answer that arrives too late, because sequence numbers are not reused.
func (n *Net) miss(src raft.ServerAddress, rec record) {
	n.count.noGroup.Add(1)
	if rec.kind != kindAppendEntries && rec.kind != kindPreVote { // writes wait for the first election after a split
		return
	}
	msg, err := decodeMessage(rec.kind, rec.body)
	if args, ok := msg.(*raft.AppendEntriesRequest); err != nil || ok && heartbeat(args) {
		return
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.groups[rec.shard] == nil && len(n.missed) < maxMissed {
		n.missed[rec.shard] = incoming{source: src, kind: rec.kind, seq: rec.seq}
	}
}
