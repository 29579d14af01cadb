package recovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"time"

	"github.com/manykv/manykv/cluster"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/sharding"
)

// Entry is an entry of a shard's log.
type Entry struct {
	Index uint64 `json:"index"`
	Term  uint64 `json:"term"`
	// Written is the time of the last client write up to this entry, by the leader's clock. It is zero if
	// the log has no such write. The cluster's own entries don't count, because every start adds some.
	Written time.Time `json:"written,omitzero"`
}

// Shard describes what is left of a shard.
type Shard struct {
	Shard sharding.Shard `json:"shard"` // 0 is the meta group
	Keys  float64        `json:"keys"`  // fraction of all keys
	// From is the directory with the most recent usable replica; "" if there is none. The state that
	// its log continues may come from another directory.
	From string `json:"from,omitempty"`
	// Last is the newest entry of that replica, which also has all older ones.
	Last Entry `json:"last"`
	// Committed is the newest entry that is known to have been committed. The later ones probably
	// were committed, too.
	Committed Entry `json:"committed"`
	// Replicas is the number of replicas that the shard had, or 0 if unknown. Survivors is the
	// number of those whose logs are in the directories and have lost nothing. Intact is the number
	// of survivors whose states were also read in full, without an error.
	Replicas  int `json:"replicas"`
	Survivors int `json:"survivors"`
	Intact    int `json:"intact"`
	// Unreadable is the number of directories whose replica cannot be read.
	Unreadable int `json:"unreadable,omitempty"`
	// Complete means that no acknowledged write is missing: a majority survived, the newest
	// entries of that majority can be used, and no directory shows that they are old copies.
	Complete bool  `json:"complete"`
	Bytes    int64 `json:"bytes"` // estimated size on disk
	// Salvaged is nil unless the shard comes from a damaged state. It is then not complete.
	Salvaged *Salvaged `json:"salvaged,omitempty"`

	// StopBefore is the first entry that is left out on request, or 0. A shard that was split off by an entry
	// that is left out has its parent's value. The fields below describe what is left out.
	StopBefore     uint64         `json:"stop_before,omitempty"`
	LeftOutTo      uint64         `json:"left_out_to,omitempty"`      // the shard's last entry
	LeftOutIn      string         `json:"left_out_in,omitempty"`      // the directory with the most recent log
	LeftOut        int            `json:"left_out,omitempty"`         // how many of the entries its log has
	LeftOutKinds   map[string]int `json:"left_out_kinds,omitempty"`   // their commands, counted by kind
	LeftOutBuckets []string       `json:"left_out_buckets,omitempty"` // names, or "#" and the ID if the name is unknown
	LeftOutKeys    []string       `json:"left_out_keys,omitempty"`    // only the first ones

	from *source
}

// Directory describes a data directory that was examined.
type Directory struct {
	Path   string `json:"path"`
	Server string `json:"server,omitempty"` // the node's name and the id of the directory
	// Problem describes what part of the directory cannot be used and why; "" if all of it can.
	Problem string `json:"problem,omitempty"`
	// Newer is a later copy of the same node's directory, or "".
	Newer string `json:"newer,omitempty"`
	// OutOfDate means that the node is known to have written more than the directory has. Problem has the evidence.
	OutOfDate bool `json:"out_of_date,omitempty"`
}

// Plan describes what a new cluster will be built from.
type Plan struct {
	Cluster     string      `json:"cluster"` // id of the lost cluster
	Directories []Directory `json:"directories"`
	Shards      []Shard     `json:"shards"` // the meta group followed by the data shards

	found   []*directory
	first   *sharding.Map // the lost cluster's map, with all its shards
	splits  splits
	stops   map[sharding.Shard]uint64 // the first entry that is left out of a shard: see stop.go
	version int                       // the cluster's format version

	salvaging bool // Options.Salvage
}

// Options are the operator's choices for a plan.
type Options struct {
	// StopBefore may have an index above 1 for some shards. That entry and all later ones are left out.
	StopBefore map[sharding.Shard]uint64
	// Salvage allows the use of the undamaged parts of damaged states.
	Salvage bool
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

// OutOfDate returns the directories that are known to be out of date, unless a later copy is given, too.
func (p *Plan) OutOfDate() (paths []string) {
	for _, d := range p.Directories {
		if d.OutOfDate && d.Newer == "" {
			paths = append(paths, d.Path)
		}
	}
	return paths
}

// Close closes the directories.
func (p *Plan) Close() (err error) {
	for _, d := range p.found {
		err = errors.Join(err, d.node.Close())
	}
	p.found = nil
	return err
}

// Examine reads the data directories of stopped nodes and makes a plan. It reads all data of all
// replicas, so that Build does not fail because of a damaged block. It returns an
// error if a directory cannot be opened, is in use by a running node or was written by a newer
// version, or if the directories belong to different clusters: the user must decide which ones to
// leave out. Close the plan after use.
func Examine(ctx context.Context, dirs []string, o Options, checked *Progress) (*Plan, error) {
	p := &Plan{stops: maps.Clone(o.StopBefore), salvaging: o.Salvage}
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
	if err := p.checkStoppedShards(); err != nil {
		return err
	}
	for _, d := range p.found {
		d.replicas = d.replicas[:len(p.first.Groups)+1]
	}
	for s := range sharding.Shard(len(p.first.Groups) + 1) {
		for _, d := range p.found {
			d.checkState(ctx, s, checked)
			if err := p.salvage(ctx, d, s); err != nil {
				return fmt.Errorf("salvage shard %d in %s: %w", s, d.node.Dir, err)
			}
		}
		if err := context.Cause(ctx); err != nil {
			return err
		}
		from, err := p.chooseStopped(s)
		if err != nil {
			return err
		}
		p.Shards = append(p.Shards, p.describe(s, from))
		checked.Shards.Add(1)
	}
	p.describeLeftOut(ctx)
	for _, d := range p.found {
		p.Directories = append(p.Directories, p.describeDirectory(d))
	}
	if len(p.OutOfDate()) > 0 { // see complete.go
		for i := range p.Shards {
			p.Shards[i].Complete = false
		}
	}
	return p.describeSalvaged(ctx)
}

// describeDirectory returns what is wrong with a directory. The shards must have their sources.
func (p *Plan) describeDirectory(d *directory) Directory {
	found := Directory{Path: d.node.Dir, Server: d.node.Server}
	var nodes []*cluster.StoppedNode
	for _, other := range p.found {
		nodes = append(nodes, other.node)
		if d.olderThan(other) {
			found.Newer = other.node.Dir
		}
	}
	var problems []string
	switch evidence, err := d.node.OutOfDate(nodes, d.damage == nil); {
	case err != nil:
		problems = append(problems, fmt.Sprintf("it is unknown whether it is out of date: %v", err))
	case evidence != "":
		found.OutOfDate = true
		problems = append(problems, "out of date: "+evidence)
	}
	found.Problem = strings.Join(append(problems, d.problems(p.Shards)...), "; ")
	return found
}

// add opens and reads a directory.
func (p *Plan) add(path string) error {
	node, err := cluster.OpenStopped(path)
	if errors.Is(err, cluster.ErrInUse) || errors.Is(err, codec.ErrNewer) {
		return err
	}
	if err != nil {
		return withoutIt(path, err)
	}
	d := &directory{node: node, stops: p.stops}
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

// compare compares the ends of two logs in the way that Raft does in elections.
func compare(a, b Entry) int {
	return cmp.Or(cmp.Compare(a.Term, b.Term), cmp.Compare(a.Index, b.Index))
}

func laterThan(a, b Entry) bool { return compare(a, b) > 0 }
