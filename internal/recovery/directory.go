package recovery

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/manykv/manykv/cluster"
	"github.com/manykv/manykv/sharding"
)

// directory is an open data directory.
type directory struct {
	node     *cluster.StoppedNode
	replicas []*replica // by shard
	damage   error      // why part of the log cannot be used
	splits   splits
	births   map[birth]sharding.Shard // the parents of splits that are only in the log
}

// replica is a directory's replica of a shard: the state on disk and the entries that follow.
type replica struct {
	applied  Entry // the newest entry in the state; zero if the log has everything that is needed
	last     Entry // the newest entry that can be used
	voters   []string
	votersAt uint64           // the entry that made them voters
	bytes    int64            // size of the state and the entries
	children []sharding.Shard // that were split off before applied
	parent   sharding.Shard   // whose log leads to the state at applied (unflushed.go); sharding.Meta if that is on disk

	first, logged uint64 // bounds of the log
	whole         Entry  // the log has all entries from the first one up to this one
	damage        error  // why it may have acknowledged more entries than it has
	unreadable    error  // why its state cannot be used
}

// exists reports whether the directory has anything usable of the shard.
func (r *replica) exists() bool { return r.last.Index > 0 }

// withoutState makes the recovery use only the log, because the state cannot be read.
func (r *replica) withoutState(err error) {
	r.unreadable = err
	r.applied, r.last, r.children, r.parent = Entry{}, r.whole, nil, sharding.Meta
}

// read determines what the directory has of each shard.
func (d *directory) read() {
	d.replicas = make([]*replica, sharding.ShardLimit+1)
	for i := range d.replicas {
		d.replicas[i] = d.readState(sharding.Shard(i))
	}
	d.noteSplits()
	d.births = make(map[birth]sharding.Shard)
	d.damage = d.node.ReadLog(d.examine)
	for s, r := range d.replicas {
		switch {
		case d.damage != nil:
			r.damage = d.damage
		case r.parent != sharding.Meta: // the log begins with the replica's first entry
			r.damage = d.node.Unsure
		default:
			r.damage = d.node.CheckLog(sharding.Shard(s), r.first, r.logged)
		}
	}
}

// readState reads where the state on disk ends. Whether all of it is readable is checked later, and
// only for replicas that are used.
func (d *directory) readState(s sharding.Shard) *replica {
	state, err := d.node.Replica(s)
	if err != nil {
		return &replica{unreadable: err}
	}
	at := Entry{Index: state.Index, Term: state.Term}
	r := &replica{applied: at, last: at, voters: state.Voters, votersAt: state.VotersAt}
	if bytes, err := d.node.Store.ShardBytes(s); err == nil { // only an estimate; damaged tables may prevent it
		r.bytes = int64(bytes)
	}
	return r
}

// examine processes the next entry of the log.
func (d *directory) examine(s sharding.Shard, e *cluster.StoppedEntry) error {
	d.noteEntry(e)
	r, entry := d.replicas[s], Entry{Index: e.Index, Term: e.Term, Written: e.Written}
	if r.first == 0 {
		r.first = e.Index
		d.findParent(s)
	}
	r.logged = e.Index
	if e.Index == r.whole.Index+1 && !e.Detached {
		r.whole = entry
	}
	if e.Index > r.last.Index+1 || e.Detached && e.Index > r.applied.Index+1 {
		return nil // entries after a gap cannot be used
	}
	if e.Voters != nil && e.Index > r.votersAt {
		r.voters, r.votersAt = e.Voters, e.Index
	}
	if e.Index == r.applied.Index && e.Term == r.applied.Term {
		r.applied.Written = e.Written
	}
	switch {
	case e.Index > r.last.Index:
		r.last = entry
		r.bytes += int64(len(e.Command))
		d.noteBirth(s, e)
	case e.Index == r.last.Index:
		r.last = r.applied
	}
	return nil
}

// checkState reads all that a shard's state comes from.
func (d *directory) checkState(ctx context.Context, s sharding.Shard, checked *Progress) error {
	r := d.replicas[s]
	switch parent := d.replicas[r.parent]; {
	case r.applied.Index == 0:
		return nil
	case r.parent == sharding.Meta:
		return d.streamState(ctx, s, checked, func(from io.Reader) error {
			_, err := io.Copy(io.Discard, from)
			return err
		})
	case parent.last.Index < r.applied.Index:
		return fmt.Errorf("it begins with the state of shard %d: %w", r.parent, parent.unreadable)
	default:
		return d.checkState(ctx, r.parent, checked)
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
		switch c := compare(r.last, other.replicas[s].last); {
		case c > 0:
			return false
		case c < 0:
			older = true
		}
	}
	return older && d.node.Server == other.node.Server
}

// problem describes what part of the directory cannot be used and why; "" if all of it can.
func (d *directory) problem() string {
	var found []string
	if d.damage != nil {
		found = append(found, fmt.Sprintf("a part of its log cannot be used: %v", d.damage))
	}
	if d.node.Unsure != nil {
		found = append(found, fmt.Sprintf("it is unknown whether acknowledged entries are missing: %v", d.node.Unsure))
	}
	for s, r := range d.replicas {
		switch {
		case r.unreadable != nil && !r.exists():
			found = append(found, fmt.Sprintf("shard %d is unreadable: %v", s, r.unreadable))
		case r.unreadable != nil:
			found = append(found, fmt.Sprintf("shard %d comes from the log, its state is unreadable: %v", s, r.unreadable))
		case r.damage != nil && r.exists() && !errors.Is(r.damage, d.damage) && !errors.Is(r.damage, d.node.Unsure):
			found = append(found, fmt.Sprintf("shard %d: %v", s, r.damage))
		}
	}
	return strings.Join(found, "; ")
}
