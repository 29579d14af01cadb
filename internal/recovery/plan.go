package recovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/manykv/manykv/cluster"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// Entry is an entry of a shard's log.
type Entry struct {
	Index   uint64    `json:"index"`
	Term    uint64    `json:"term"`
	Written time.Time `json:"written,omitzero"` // when its leader wrote it; zero if unknown
}

// Shard describes what is left of a shard.
type Shard struct {
	Shard sharding.Shard `json:"shard"` // 0 is the meta group
	Keys  float64        `json:"keys"`  // fraction of all keys
	// From is the directory with the most recent readable replica; "" if there is none.
	From string `json:"from,omitempty"`
	// Last is the newest entry of that replica, which also has all older ones.
	Last Entry `json:"last"`
	// Committed is the newest entry that is known to have been committed. The later ones probably
	// were committed, too.
	Committed Entry `json:"committed"`
	// Replicas is the number of replicas that the shard had, or 0 if unknown. Survivors is the
	// number of those in the directories.
	Replicas  int `json:"replicas"`
	Survivors int `json:"survivors"`
	// Unreadable is the number of directories whose replica cannot be read.
	Unreadable int `json:"unreadable,omitempty"`
	// Complete means that a majority survived, so that no acknowledged write is missing.
	Complete bool  `json:"complete"`
	Bytes    int64 `json:"bytes"` // estimated size on disk

	from *directory
}

// Directory describes a data directory that was examined.
type Directory struct {
	Path   string `json:"path"`
	Server string `json:"server,omitempty"` // the node's name and the id of the directory
	// Problem describes what part of the directory cannot be used and why; "" if all of it can.
	Problem string `json:"problem,omitempty"`
	// Newer is a later copy of the same node's directory, or "".
	Newer string `json:"newer,omitempty"`
}

// Plan describes what a new cluster will be built from.
type Plan struct {
	Cluster     string      `json:"cluster"` // id of the lost cluster
	Directories []Directory `json:"directories"`
	Shards      []Shard     `json:"shards"` // the meta group followed by the data shards

	found   []*directory
	first   *sharding.Map // of the lost cluster, with all its shards
	splits  splits
	version int // the cluster's format version
}

// Lost returns the shards without any readable replica.
func (p *Plan) Lost() (lost []sharding.Shard) {
	for i := range p.Shards {
		if p.Shards[i].From == "" {
			lost = append(lost, p.Shards[i].Shard)
		}
	}
	return lost
}

// Close closes the directories.
func (p *Plan) Close() (err error) {
	for _, d := range p.found {
		err = errors.Join(err, d.node.Close())
	}
	p.found = nil
	return err
}

// Examine reads the data directories of stopped nodes and makes a plan. It reads all data of the
// replicas that it chooses, so that Build does not fail because of a damaged block. It returns an
// error if a directory cannot be opened, is in use by a running node or was written by a newer
// version, or if the directories belong to different clusters: the user must decide which ones to
// leave out. Close the plan after use.
func Examine(ctx context.Context, dirs []string, checked *Progress) (*Plan, error) {
	p := &Plan{}
	if err := p.examine(ctx, dirs, checked); err != nil {
		return nil, errors.Join(err, p.Close())
	}
	return p, nil
}

func (p *Plan) examine(ctx context.Context, dirs []string, checked *Progress) error {
	for _, path := range dirs {
		err := context.Cause(ctx)
		if err == nil {
			err = p.add(path)
		}
		if err != nil {
			return err
		}
	}
	if p.first == nil {
		return errors.New("no data directory is given")
	}
	if err := p.findShards(); err != nil {
		return err
	}
	for _, d := range p.found {
		d.replicas = d.replicas[:len(p.first.Groups)+1]
	}
	for s := range sharding.Shard(len(p.first.Groups) + 1) {
		if err := p.check(ctx, s, checked); err != nil {
			return err
		}
		p.Shards = append(p.Shards, p.examineShard(s))
		checked.Shards.Add(1)
	}
	for _, d := range p.found {
		found := Directory{Path: d.node.Dir, Server: d.node.Server, Problem: d.problem()}
		for _, other := range p.found {
			if d.olderThan(other) {
				found.Newer = other.node.Dir
			}
		}
		p.Directories = append(p.Directories, found)
	}
	return nil
}

// add opens and reads a directory.
func (p *Plan) add(path string) error {
	node, err := cluster.OpenStopped(path)
	if errors.Is(err, cluster.ErrInUse) || errors.Is(err, kv.ErrNewer) {
		return err
	}
	if err != nil {
		return withoutIt(path, err)
	}
	d := &directory{node: node}
	p.found = append(p.found, d)
	switch {
	case node.First == nil:
		return withoutIt(path, fmt.Errorf("the node %s never was a member of a cluster", node.Server))
	case p.first == nil:
		p.first = node.First
		p.Cluster = fmt.Sprintf("%016x", p.first.Cluster)
	case node.First.Cluster != p.first.Cluster:
		return fmt.Errorf("%s belongs to cluster %016x, but %s to %s: recover one cluster at a time", path, node.First.Cluster, p.found[0].node.Dir, p.Cluster)
	}
	p.version = max(p.version, node.Version)
	d.read()
	return nil
}

func withoutIt(path string, err error) error {
	return fmt.Errorf("%s cannot be used, leave it out if the others have enough: %w", path, err)
}

// newest returns the directory with the most recent replica of a shard, or nil if there is none.
func (p *Plan) newest(s sharding.Shard) (newest *directory) {
	for _, d := range p.found {
		if r := d.replicas[s]; r.exists() && (newest == nil || laterThan(r.last, newest.replicas[s].last)) {
			newest = d
		}
	}
	return newest
}

// check reads the whole state of a shard's most recent replica. If that is unreadable, it continues
// with the next one.
func (p *Plan) check(ctx context.Context, s sharding.Shard, checked *Progress) error {
	for {
		d := p.newest(s)
		if d == nil {
			return nil
		}
		err := d.checkState(ctx, s, checked)
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if err == nil {
			return nil
		}
		d.replicas[s].withoutState(err)
	}
}

// examineShard describes what is left of a shard.
func (p *Plan) examineShard(s sharding.Shard) Shard {
	all := Shard{Shard: s}
	if g := p.first.Group(s); s != sharding.Meta {
		all.Keys = float64(int(g.Range.Last)-int(g.Range.First)+1) / sharding.Slots
	}
	var voters []string
	votersAt := uint64(0)
	for _, d := range p.found {
		r := d.replicas[s]
		if !r.exists() {
			if r.unreadable != nil {
				all.Unreadable++
			}
			continue
		}
		if r.votersAt >= votersAt {
			voters, votersAt = r.voters, r.votersAt
		}
		if all.Committed.Index < r.applied.Index || all.Committed.Written.IsZero() && all.Committed.Index == r.applied.Index {
			all.Committed = r.applied
		}
	}
	if all.from = p.newest(s); all.from == nil {
		if p.inParent(s) {
			parent := p.Shards[p.parentOf(s)]
			parent.Shard, parent.Keys, parent.Bytes, parent.from = s, all.Keys, 0, nil
			return parent
		}
		return all
	}
	newest := all.from.replicas[s]
	if newest.voters != nil {
		voters = newest.voters
	}
	all.From, all.Last, all.Bytes, all.Replicas = all.from.node.Dir, newest.last, newest.bytes, len(voters)
	logs := p.logsOf(s, voters)
	all.Survivors = len(logs)
	all.Complete = 2*len(logs) > len(voters)
	// Entries of the last term that a majority has are committed.
	logs = slices.DeleteFunc(logs, func(last Entry) bool { return last.Term != newest.last.Term })
	if most := len(voters) / 2; len(logs) > most && logs[most].Index > all.Committed.Index {
		all.Committed = logs[most]
	}
	return all
}

// logsOf returns where the logs of a shard's voters end, newest first. It omits replicas that have
// lost entries.
func (p *Plan) logsOf(s sharding.Shard, voters []string) (ends []Entry) {
	for _, server := range voters {
		var newest Entry
		for _, d := range p.found { // there may be several copies of a directory
			if r := d.replicas[s]; d.node.Server == server && r.damage == nil && laterThan(r.last, newest) {
				newest = r.last
			}
		}
		if newest.Index > 0 {
			ends = append(ends, newest)
		}
	}
	slices.SortFunc(ends, func(a, b Entry) int { return compare(b, a) })
	return ends
}

// compare compares the ends of two logs in the way that Raft does in elections.
func compare(a, b Entry) int {
	return cmp.Or(cmp.Compare(a.Term, b.Term), cmp.Compare(a.Index, b.Index))
}

func laterThan(a, b Entry) bool { return compare(a, b) > 0 }
