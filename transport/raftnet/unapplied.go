package raftnet

import (
	"slices"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/internal/wait"
)

// Raft queues up to 128 batches of committed entries for its state machine, whatever their size. A follower
// that catches up may store them much faster than it applies them. So its inbox waits while too much is queued,
// and the late answers slow the leader down. Entries that arrive before they are committed don't count: the
// leader may be waiting for them, and limits them itself.

const (
	// maxUnappliedBytes is enough for a state machine to work while the next messages are stored.
	maxUnappliedBytes = 4 * maxAppendBytes
	// allUnappliedBytes limits the same for all groups of a node. Each may exceed it by one message.
	allUnappliedBytes = 32 << 20
)

// unapplied counts the messages whose entries wait for a group's state machine.
type unapplied struct {
	net    *Net
	shrunk wait.Flag

	mu       sync.Mutex
	applied  uint64 // the last index that the state machine has returned from
	messages []queuedMessage
	bytes    int
}

// queuedMessage is the size of a message, and the index of its last command.
type queuedMessage struct {
	index uint64
	bytes int
}

// askAndCount is askRaft for a request from the inbox. It counts the entries that Raft queues for its state machine.
func (g *Group) askAndCount(req *raft.AppendEntriesRequest) (raft.RPCResponse, error) {
	l := g.local.Load()
	if l == nil {
		return g.askRaft(req, nil)
	}
	before := l.raft.AppliedIndex() // despite its name, the last index that Raft has queued
	resp, err := g.askRaft(req, nil)
	g.unapplied.add(req.Entries, before, min(l.raft.AppliedIndex(), req.LeaderCommitIndex))
	return resp, err
}

// add counts a message if it has a command in the range (after, through].
func (u *unapplied) add(entries []*raft.Log, after, through uint64) {
	var index uint64
	for _, e := range entries {
		if e.Type == raft.LogCommand && after < e.Index && e.Index <= through { // the state machine never sees no-ops
			index = e.Index
		}
	}
	if index == 0 {
		return
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	if index > u.applied {
		m := queuedMessage{index, entriesSize(entries)}
		u.messages = append(u.messages, m)
		u.bytes += m.bytes
		u.net.unapplied.Add(int64(m.bytes))
	}
}

// removeThrough forgets the messages up to an index.
func (u *unapplied) removeThrough(index uint64) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.applied = max(u.applied, index)
	u.messages = slices.DeleteFunc(u.messages, func(m queuedMessage) bool {
		if m.index > index {
			return false
		}
		u.bytes -= m.bytes
		u.net.unapplied.Add(-int64(m.bytes))
		u.shrunk.Raise()
		return true
	})
}

// full reports whether the inbox must wait until shrunk is raised.
func (u *unapplied) full() bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.bytes >= maxUnappliedBytes || u.bytes > 0 && u.net.unapplied.Load() >= allUnappliedBytes
}

// Paced wraps the state machine of the group's Raft instance, so that a backlog arrives no faster than it is applied.
func (g *Group) Paced(machine raft.BatchingFSM) raft.FSM { return pacedFSM{machine, &g.unapplied} }

type pacedFSM struct {
	raft.BatchingFSM
	unapplied *unapplied
}

// ApplyBatch applies entries, and makes room for more.
func (f pacedFSM) ApplyBatch(entries []*raft.Log) []any {
	defer f.unapplied.removeThrough(entries[len(entries)-1].Index) // Raft passes no empty batch
	return f.BatchingFSM.ApplyBatch(entries)
}
