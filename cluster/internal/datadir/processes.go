package datadir

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// Process is one start of a node with a data directory.
type Process struct {
	Number uint64 `json:"number"` // counts the directory's starts, from 1
	ID     uint64 `json:"id"`     // random, so that the processes of two copies differ
	Record uint64 `json:"record"` // the process has made the journal durable up to this record
}

// MaxLineage limits a Lineage, which nodes send to each other every second. A node that has missed
// more starts of another can still compare the journal.
const MaxLineage = 32

// A write that takes stallSteps times stallStep counts as failed, as in the journal. A single timer
// would also fire after a pause of the whole process, in which the write had no time.
const (
	stallSteps = 10
	stallStep  = time.Second
)

// Lineage lists the latest processes that have used a data directory. The last one is running.
type Lineage []Process

// Last returns the running process.
func (l Lineage) Last() Process { return l[len(l)-1] }

// Includes reports whether the directory has everything that a process had written. Every lineage
// includes the zero Process.
func (l Lineage) Includes(seen Process) bool {
	for _, p := range l {
		if p.Number >= seen.Number {
			return (p.Number > seen.Number || p.ID == seen.ID) && p.Record >= seen.Record
		}
	}
	return false
}

// processState is the content of the process file. It is not part of the identity, because older
// versions drop unknown fields when they rewrite that.
type processState struct {
	Storage uint64                    `json:"storage"`           // the directory to which the file belongs
	Refused string                    `json:"refused,omitempty"` // why another node refused the directory
	Own     Lineage                   `json:"own"`
	Peers   map[raft.ServerID]Process `json:"peers"` // the last accepted process of other nodes
}

// Processes is the lineage of a running node's directory, and what the node knows about the
// processes of other nodes. The lock order is saving, mu.
type Processes struct {
	dir   *Dir
	own   Lineage // never changes
	write func(name string, v any) error
	fatal func(error)

	mu      sync.Mutex // guards the fields up to the empty line
	refused string
	peers   map[raft.ServerID]Process
	saved   processState // what is on disk

	saving sync.Mutex // held while the file is written; guards ended
	ended  error      // why nothing more may be written: Close, or a failed write
}

// StartProcess durably adds this process to the directory's lineage. lastRecord is the last record
// that earlier processes left in the journal. It fails if another node has refused the directory.
// fatal is called once if a write fails or hangs; nothing is written after that.
func (d *Dir) StartProcess(lastRecord uint64, fatal func(error)) (*Processes, error) {
	state, err := readProcesses(d.path, d.Identity().Storage)
	if err != nil {
		return nil, err
	}
	if state.Refused != "" {
		return nil, d.refusal(state.Refused)
	}
	next := Process{Number: 1, ID: RandomID(), Record: lastRecord}
	if last := len(state.Own) - 1; last >= 0 {
		state.Own[last].Record = lastRecord
		next.Number = state.Own[last].Number + 1
	}
	own := slices.Concat(state.Own, Lineage{next})
	p := &Processes{dir: d, own: own[max(0, len(own)-MaxLineage):], write: d.saveJSON, fatal: fatal, peers: make(map[raft.ServerID]Process)}
	maps.Copy(p.peers, state.Peers)
	return p, p.Save()
}

// refusal tells the operator what to do about a refused directory.
func (d *Dir) refusal(reason string) error {
	return fmt.Errorf("%s. Do not use %s again. If node %s runs elsewhere or has a newer directory, keep that one. Otherwise start the "+
		"node with an empty directory and run `manykv node replace`. But if the other nodes were restored from copies too, "+
		"they may be serving old data: stop them all and use `manykv recover`",
		reason, d.path, d.Identity().Node)
}

// ID returns the ID of this process.
func (p *Processes) ID() uint64 { return p.own.Last().ID }

// Lineage returns the directory's lineage. lastRecord is the last durable record of its journal.
func (p *Processes) Lineage(lastRecord uint64) Lineage {
	own := slices.Clone(p.own)
	own[len(own)-1].Record = lastRecord
	return own
}

// Refuse durably records that another node has refused this directory, which then never starts
// again: that node may be down the next time. It returns the error for the operator.
func (p *Processes) Refuse(reason string) error {
	p.mu.Lock()
	p.refused = reason
	p.mu.Unlock()
	return errors.Join(p.dir.refusal(reason), p.Save())
}

// Saved returns the last process of a server that is recorded on disk, or the zero Process.
func (p *Processes) Saved(server raft.ServerID) Process {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.saved.Peers[server]
}

// Accept records the running process of a server if its lineage includes the last accepted one,
// which Accept returns. Save makes the record durable.
func (p *Processes) Accept(server raft.ServerID, l Lineage) (last Process, ok bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	last = p.peers[server]
	ok = l.Includes(last)
	if ok {
		p.peers[server] = l.Last()
	}
	return last, ok
}

// Accepted returns the last accepted process of a server, or the zero Process. Records are never
// dropped: a snapshot of a removed node still has its server ID.
func (p *Processes) Accepted(server raft.ServerID) Process {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.peers[server]
}

// Save makes all changes durable. It writes nothing if there are none.
func (p *Processes) Save() error {
	p.saving.Lock()
	defer p.saving.Unlock()
	if p.ended != nil {
		return p.ended
	}
	p.mu.Lock()
	state := processState{Storage: p.dir.Identity().Storage, Refused: p.refused, Own: p.own, Peers: maps.Clone(p.peers)}
	saved := p.saved
	p.mu.Unlock()
	if saved.Own != nil && saved.Refused == state.Refused && maps.Equal(saved.Peers, state.Peers) {
		return nil
	}
	if err := p.writeInTime(state); err != nil {
		p.ended = fmt.Errorf("write %s: %w", p.dir.Path(processFile), err)
		p.fatal(p.ended)
		return p.ended
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.saved = state
	return nil
}

// writeInTime writes the file, and stops waiting for a write that hangs.
func (p *Processes) writeInTime(state processState) error {
	done := make(chan error, 1)
	go func() { done <- p.write(processFile, state) }()
	for range stallSteps {
		select {
		case err := <-done:
			return err
		case <-time.After(stallStep):
		}
	}
	return fmt.Errorf("still in progress after %v", stallSteps*stallStep)
}

// Close saves all changes. Later calls of Save fail.
func (p *Processes) Close() error {
	err := p.Save()
	p.saving.Lock()
	defer p.saving.Unlock()
	p.ended = os.ErrClosed // the next process may own the file
	return err
}
