package raftlog

import (
	"slices"
	"sync"

	"github.com/hashicorp/raft"
)

// AsyncLog is a log that accepts a leader's entries before they are durable.
//
// raft sends an entry to the followers only after the leader's own log has stored it
// (hashicorp/raft#578), so each write waits for two syncs in sequence, of several milliseconds
// each on cloud disks. AsyncLog accepts a leader's entries, makes them readable, and stores
// them while the followers store theirs.
//
// raft assumes that entries are durable when StoreLogs returns. Unsynced reports the index from
// which on they are not. Until they are, users of AsyncLog must withhold two things from raft:
// followers' acknowledgements of these entries, because they would count as committed with one
// durable copy too few, and another leader's message that they are committed, because the state
// machine must not get ahead of the log. Package raftnet does both.
type AsyncLog struct {
	raft.LogStore
	// Leads reports whether entries may be accepted early. The replica must be the leader, and not
	// the only voter, whose entries are committed as soon as raft has stored them.
	Leads func() bool
	// Unsynced is called with the index of the first entry that is not durable, or 0 if all are. It
	// is called before StoreLogs returns and whenever entries have been stored. It must not call
	// the log.
	Unsynced func(first uint64)

	mu      sync.Mutex // guards what follows
	queue   []*raft.Log
	done    []func() // to call when the next write ends
	writing bool
	err     error
	written *sync.Cond // the queue became shorter, or err is set
}

// NewAsyncLog wraps log. Both functions are required.
func NewAsyncLog(log raft.LogStore, leads func() bool, unsynced func(first uint64)) *AsyncLog {
	e := &AsyncLog{LogStore: log, Leads: leads, Unsynced: unsynced}
	e.written = sync.NewCond(&e.mu)
	return e
}

// StoreLog appends one entry.
func (e *AsyncLog) StoreLog(entry *raft.Log) error { return e.StoreLogs([]*raft.Log{entry}) }

// StoreLogs appends entries. On a leader it stores them in the background, so their bytes must not
// change. Changes of the voters are stored at once: if only one voter is left, everything before the
// change is committed immediately.
func (e *AsyncLog) StoreLogs(entries []*raft.Log) error { return e.StoreThen(entries, func() {}) }

// StoreThen is StoreLogs, and calls done once the entries are stored or have failed. done must not call the log.
func (e *AsyncLog) StoreThen(entries []*raft.Log, done func()) error {
	changes := slices.ContainsFunc(entries, func(l *raft.Log) bool { return l.Type == raft.LogConfiguration })
	if len(entries) == 0 || changes || !e.Leads() {
		defer done()
		if err := e.Sync(); err != nil {
			return err
		}
		return e.LogStore.StoreLogs(entries)
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.err != nil {
		done()
		return e.err
	}
	e.done = append(e.done, done)
	for _, l := range entries {
		own := *l
		e.queue = append(e.queue, &own)
	}
	e.Unsynced(e.queue[0].Index)
	if !e.writing {
		e.writing = true
		go e.write()
	}
	return nil
}

// write stores queued entries until the queue is empty or an error occurs.
func (e *AsyncLog) write() {
	e.mu.Lock()
	defer e.mu.Unlock()
	for len(e.queue) > 0 && e.err == nil {
		entries, done := slices.Clip(e.queue), e.done
		e.done = nil
		e.mu.Unlock()
		err := e.LogStore.StoreLogs(entries)
		e.mu.Lock()
		switch {
		case err != nil:
			e.err = err // no later entry may follow the gap
			done = append(done, e.done...)
		case len(e.queue) > len(entries):
			e.queue = e.queue[len(entries):]
			e.Unsynced(e.queue[0].Index)
		default:
			e.queue = nil
			e.Unsynced(0)
		}
		for _, f := range done {
			f()
		}
		e.written.Broadcast()
	}
	e.writing = false
}

// Sync waits until all entries accepted before the call are stored.
func (e *AsyncLog) Sync() error {
	e.mu.Lock()
	defer e.mu.Unlock()
	if len(e.queue) == 0 {
		return e.err
	}
	last := e.queue[len(e.queue)-1].Index
	for e.err == nil && len(e.queue) > 0 && e.queue[0].Index <= last {
		e.written.Wait()
	}
	return e.err
}

// DeleteRange deletes entries after all accepted ones have been stored.
func (e *AsyncLog) DeleteRange(lowest, highest uint64) error {
	if err := e.Sync(); err != nil {
		return err
	}
	return e.LogStore.DeleteRange(lowest, highest)
}

// GetLog returns an entry, whether it is stored yet or not.
func (e *AsyncLog) GetLog(index uint64, entry *raft.Log) error {
	if l := e.queued(index); l != nil {
		*entry = *l
		return nil
	}
	return e.LogStore.GetLog(index, entry)
}

func (e *AsyncLog) queued(index uint64) *raft.Log {
	e.mu.Lock()
	defer e.mu.Unlock()
	if len(e.queue) == 0 || index < e.queue[0].Index || index > e.queue[len(e.queue)-1].Index {
		return nil
	}
	return e.queue[index-e.queue[0].Index]
}

// FirstIndex returns the first index, or 0 if the log is empty.
func (e *AsyncLog) FirstIndex() (uint64, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	first, err := e.LogStore.FirstIndex()
	if err == nil && first == 0 && len(e.queue) > 0 {
		first = e.queue[0].Index
	}
	return first, err
}

// LastIndex returns the last index, or 0 if the log is empty.
func (e *AsyncLog) LastIndex() (uint64, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if n := len(e.queue); n > 0 {
		return e.queue[n-1].Index, nil
	}
	return e.LogStore.LastIndex()
}
