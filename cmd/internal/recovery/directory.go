package recovery

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/manykv/manykv/cluster"
	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/sharding"
)

// directory is an open data directory.
type directory struct {
	node     *cluster.StoppedNode
	replicas []*replica // by shard
	damage   error      // why part of the log cannot be used
	splits   splits
	stops    map[sharding.Shard]uint64 // as in Plan
}

// replica is what a directory has of a shard.
type replica struct {
	// The state on disk.
	applied    Entry            // its newest entry; zero if there is no state
	bytes      int64            // its estimated size
	slots      int              // the number of slots that it owns
	children   []sharding.Shard // shards that were split off before applied
	unreadable error            // why it cannot be used as it is
	salvaged   *salvagedState   // what can be used of an unreadable one, or nil
	discarded  bool             // the store has the split that created the shard, but no state of it

	// The log, and what Raft has stored beside it.
	stored   cluster.StoppedReplica
	runs     []*run
	voters   []string // the newest ones that the replica knows
	votersAt uint64   // the entry that made them voters
	damage   error    // why it may have acknowledged more entries than it has
}

// run is a part of a log in which each entry certainly follows the previous one. An undamaged log has one.
type run struct {
	first        uint64
	detached     bool    // damage precedes it, so its predecessor is unknown
	ends         []Entry // the last entry of each term
	splitEntries []splitEntry
	bytes        int64 // size of the commands that follow the replica's state

	beforeStop Entry // the entry before the shard's stop, if the run has it
}

// splitEntry is an entry that splits off a child, unless the parent refuses it or has split
// already.
type splitEntry struct {
	child sharding.Shard
	Entry
}

func (r *run) last() Entry { return r.ends[len(r.ends)-1] }

// term returns the term of an entry, or 0 if the run doesn't have it.
func (r *run) term(index uint64) uint64 {
	for _, end := range r.ends {
		if r.first <= index && index <= end.Index {
			return end.Term
		}
	}
	return 0
}

// before returns the run's last entry that can precede e in a log: its index is lower, and its term is not higher.
// It returns zero if there is none.
func (r *run) before(e Entry) (last Entry) {
	for _, end := range r.ends {
		if end.Term > e.Term || r.first >= e.Index {
			break
		}
		if end.Index >= e.Index {
			return Entry{Index: e.Index - 1, Term: r.term(e.Index - 1)}
		}
		last = end
	}
	return last
}

// bounds returns the first and the last index of the log, or 0 if it is empty.
func (r *replica) bounds() (first, last uint64) {
	if len(r.runs) == 0 {
		return 0, 0
	}
	return r.runs[0].first, r.runs[len(r.runs)-1].last().Index
}

// end returns the entry that Raft would compare in an election: the last one of the log or the snapshot.
func (r *replica) end() Entry {
	if _, last := r.bounds(); last > 0 && last >= r.stored.Snapshot.Index {
		return r.runs[len(r.runs)-1].last()
	}
	return Entry{Index: r.stored.Snapshot.Index, Term: r.stored.Snapshot.Term}
}

// committed returns the index up to which the replica knows that entries are committed.
func (r *replica) committed() uint64 { return max(r.applied.Index, r.stored.Snapshot.Index) }

// read determines what the directory has of each shard.
func (d *directory) read() {
	d.replicas = make([]*replica, sharding.ShardLimit+1)
	for i := range d.replicas {
		d.replicas[i] = d.readState(sharding.Shard(i))
	}
	d.noteSplits()
	d.damage = d.node.ReadLog(d.examine)
	for s, r := range d.replicas {
		r.damage = d.damage
		if r.damage == nil {
			first, last := r.bounds()
			r.damage = d.node.CheckLog(sharding.Shard(s), first, last)
		}
	}
}

// readState reads where the state on disk ends. Whether all of it is readable is checked later.
func (d *directory) readState(s sharding.Shard) *replica {
	stored, err := d.node.Replica(s)
	if err != nil {
		return &replica{unreadable: err}
	}
	r := &replica{applied: Entry{Index: stored.Index, Term: stored.Term}, stored: stored, voters: stored.Voters, votersAt: stored.VotersAt}
	if bytes, err := d.node.Store.ShardBytes(s); err == nil { // only an estimate; damaged tables may prevent it
		r.bytes = int64(bytes)
	}
	return r
}

// examine processes the next entry of the log.
func (d *directory) examine(s sharding.Shard, e *cluster.StoppedEntry) error {
	r, entry := d.replicas[s], Entry{Index: e.Index, Term: e.Term}
	if r.stored.Installed && e.Index <= r.stored.Snapshot.Index {
		return nil // left by an interrupted installation, and perhaps never committed
	}
	if _, last := r.bounds(); last == 0 || e.Index != last+1 || e.Detached {
		r.runs = append(r.runs, &run{first: e.Index, detached: last > 0 || e.Detached, ends: []Entry{entry}})
	}
	run := r.runs[len(r.runs)-1]
	entry.Written = run.last().Written
	if byClient(e.Command) {
		entry.Written = e.Written
	}
	if run.last().Term == e.Term {
		run.ends = run.ends[:len(run.ends)-1]
	}
	run.ends = append(run.ends, entry)
	if e.Index+1 == d.stops[s] {
		run.beforeStop = entry
	}
	if child, first := splitOf(e.Command); child > s {
		d.splits[child] = first
		run.splitEntries = append(run.splitEntries, splitEntry{child, entry})
	}
	if e.Voters != nil && e.Index > r.votersAt {
		r.voters, r.votersAt = e.Voters, e.Index
	}
	switch {
	case e.Index > r.applied.Index:
		run.bytes += int64(len(e.Command))
	case compare(entry, r.applied) == 0:
		r.applied.Written = entry.Written
	}
	return nil
}

// byClient reports whether a command changes pairs, buckets or users at a client's request.
func byClient(command []byte) bool {
	switch kind := codec.KindOf(command); kind {
	case codec.KindBundle, codec.KindCreateBucket, codec.KindMakeBucket, codec.KindMakeOrdered, codec.KindOrderBucket, codec.KindDeleteBucket,
		codec.KindBeginSwitch, codec.KindSetQuota, codec.KindOnce, codec.KindNumbered, codec.KindAddUser, codec.KindAddUsers, codec.KindSetUser, codec.KindRemoveUser:
		return true
	default:
		return kind.OfClient() && kind != codec.KindCancel
	}
}

// checkState reads all of a shard's state on disk, if there is one, and records whether that failed.
func (d *directory) checkState(ctx context.Context, s sharding.Shard, checked *Progress) {
	r := d.replicas[s]
	if r.applied.Index > 0 && r.unreadable == nil {
		r.unreadable = d.streamState(ctx, s, checked, func(from io.Reader) error {
			_, err := io.Copy(io.Discard, from)
			return err
		})
	}
}

// streamState calls read with a stream of a shard's state on disk.
func (d *directory) streamState(ctx context.Context, s sharding.Shard, copied *Progress, read func(io.Reader) error) (err error) {
	stream, err := d.node.Stream(s)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, stream.Close()) }()
	return read(&counted{ctx: ctx, from: stream, bytes: &copied.Bytes})
}

// olderThan reports whether other is a later copy of the same node's directory.
func (d *directory) olderThan(other *directory) bool {
	older := false
	for s, r := range d.replicas {
		switch c := compare(r.newest(), other.replicas[s].newest()); {
		case c > 0:
			return false
		case c < 0:
			older = true
		}
	}
	return older && d.node.Server == other.node.Server
}

// newest returns the newest entry of the state or the log, whether it can be used or not.
func (r *replica) newest() Entry {
	if end := r.end(); laterThan(end, r.applied) {
		return end
	}
	return r.applied
}

// problems describes which parts of the directory cannot be used, and why.
func (d *directory) problems(shards []Shard) (found []string) {
	if d.damage != nil {
		found = append(found, fmt.Sprintf("a part of its log cannot be used: %v", d.damage))
	}
	if d.node.Unsure != nil {
		found = append(found, fmt.Sprintf("it is unknown whether acknowledged entries are missing: %v", d.node.Unsure))
	}
	for s, r := range d.replicas {
		switch from := shards[s].from; {
		case r.salvaged != nil && from != nil && from.state == d:
			found = append(found, fmt.Sprintf("shard %d is salvaged: %s", s, fsm.DescribeDamage(r.unreadable)))
		case r.unreadable != nil && from != nil && from.log == d:
			found = append(found, fmt.Sprintf("shard %d comes from the log, its state is unreadable: %s", s, fsm.DescribeDamage(r.unreadable)))
		case r.unreadable != nil:
			found = append(found, fmt.Sprintf("shard %d is unreadable: %s", s, fsm.DescribeDamage(r.unreadable)))
		case r.damage != nil && !errors.Is(r.damage, d.damage) && !errors.Is(r.damage, d.node.Unsure):
			found = append(found, fmt.Sprintf("shard %d: %v", s, r.damage))
		case len(r.runs) > 0 && !from.has(r.end()) && shards[s].StopBefore == 0:
			found = append(found, fmt.Sprintf("shard %d: its entries up to %d cannot be used, because no directory has what precedes them or they contradict committed entries", s, r.end().Index))
		}
	}
	return found
}
