package compaction

import (
	"bytes"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/manykv/manykv/sharding"
)

// Goal is a reason to compact.
type Goal int

const (
	// FreeGarbage frees the space of deleted rows wherever they take a tenth of it, or a hundredth if the disk is low.
	FreeGarbage Goal = iota
	// FreeAll moves all rows to the last level, which frees every deleted or overwritten row, with or without a note.
	// It is for a full disk: it needs little free space, but may rewrite the whole store.
	FreeAll
	// MergeLevels speeds up reads once writes have ended. Pebble compacts only as much as further writes require.
	// After an import, it leaves about five levels and layers, and a read that misses the value cache searches them all.
	MergeLevels
	// AvoidDamage keeps L0 from growing without limit. Pebble may include a corrupt table in
	// every compaction of L0 that it chooses. This is a last resort, because it rewrites whole shards.
	AvoidDamage
)

const (
	// mergeShare: MergeLevels rewrites at most this many bytes of the last level for each that it moves there.
	mergeShare = 10
	// minMergeBytes is too little in the upper levels to slow reads down.
	minMergeBytes = 32 << 20
)

// Job moves some ranges of keys to the last level.
type Job struct {
	Keyspace sharding.Shard // where the ranges are; set if the job needs a flush

	extents    []extent
	method     method
	needsFlush bool
	noted      bool // Garbage has notes about what it frees
}

type method int

const (
	inSteps  method = iota // cuts tables only if a step lacks room
	withCuts               // cuts tables for every step
	atOnce
)

// Activity is what else a store is doing.
type Activity struct {
	LongReaders   bool             // a scan, a stream or a hash keeps replaced tables on the disk
	Pins          bool             // a backup process has pinned old values
	Stalled       bool             // Pebble blocks writes
	CachedBytes   int64            // the size of the value cache if that has room for more; otherwise 0
	DataKeyspaces []sharding.Shard // the keyspaces of the open data shards
}

// conditions decide whether this is a good time for a goal.
type conditions struct {
	Activity
	diskLow, smallDisk, lackRoom, damaged bool
	quiet, busy                           bool // writes have ended, or they continue; at first, neither is known
	freedRecently                         bool // a run for FreeGarbage began less than garbagePause ago
}

func (c conditions) allow(goal Goal) bool {
	switch goal {
	case FreeGarbage:
		// A compaction would move pinned pairs to the last level, where no later one may reach them. And under many
		// writes, it would mostly rewrite rows that are about to be deleted too.
		postponed := c.busy && c.freedRecently && !c.smallDisk
		return c.diskLow || !c.Pins && !postponed
	case MergeLevels: // readers and pins keep the old tables, so the store could double in size
		return c.quiet && !c.Stalled && !c.lackRoom && !c.diskLow && !c.damaged && !c.LongReaders && !c.Pins
	default:
		return true
	}
}

// extent is a range of keys, with the size of its rows in tables and of those that are deleted.
type extent struct {
	keys           pebble.KeyRange
	bytes, garbage int64
}

// add returns the smallest extent that contains both.
func (e extent) add(other extent) extent {
	if e.keys.Start == nil || bytes.Compare(other.keys.Start, e.keys.Start) < 0 {
		e.keys.Start = other.keys.Start
	}
	if bytes.Compare(other.keys.End, e.keys.End) > 0 {
		e.keys.End = other.keys.End
	}
	e.bytes += other.bytes
	e.garbage += other.garbage
	return e
}

// table is a table above the last level. Its garbage is Pebble's estimate of what its tombstones delete.
type table struct {
	extent
	level   int
	prefix  string // see Config.TablePrefix
	damaged bool   // it is in a damaged region
}

func total(tables []table) (sum extent) {
	for i := range tables {
		sum = sum.add(tables[i].extent)
	}
	return sum
}

// keyspace has the rows of a shard, or of several that were split.
type keyspace struct {
	extent
	number     sharding.Shard
	upperBytes int64    // for MergeLevels: how much of it is above the last level
	parts      []extent // for FreeGarbage: they cover it, in order, but may not account for all of its garbage
}

// state is a store at the beginning of a run, without the parts that the run has dealt with.
type state struct {
	conditions
	tableBytes            int64
	layers, stopLayers    int
	storeBytes, lastBytes int64 // the size of all files, and of the last level
	upper                 []table
	keyspaces             []keyspace
}

// next returns the next job for a goal, or nil, and the state from which to choose the job after it.
func (s state) next(goal Goal) (*Job, state) {
	switch {
	case !s.allow(goal):
		return nil, s
	case goal == FreeGarbage:
		return s.nextForGarbage()
	case goal == MergeLevels:
		return s.nextMerge()
	case goal == AvoidDamage:
		return s.nextAroundDamage()
	case len(s.upper) == 0:
		return nil, s
	}
	job := &Job{extents: []extent{total(s.upper)}, method: withCuts}
	s.upper = nil
	return job, s
}

func (s state) nextMerge() (*Job, state) {
	if upperBytes := total(s.upper).bytes; upperBytes < minMergeBytes || s.CachedBytes >= upperBytes+s.lastBytes {
		return nil, s
	}
	for len(s.keyspaces) > 0 {
		sp := &s.keyspaces[0]
		s.keyspaces = s.keyspaces[1:]
		if sp.upperBytes*mergeShare > sp.bytes-sp.upperBytes {
			return &Job{Keyspace: sp.number, extents: []extent{sp.extent}, needsFlush: true}, s
		}
	}
	return nil, s
}

// nearStall reports whether L0 has half of the layers at which writes wait.
func (s state) nearStall() bool { return s.layers >= s.stopLayers/2 }

func (s state) nextAroundDamage() (*Job, state) {
	for len(s.upper) > 0 && s.nearStall() {
		var pile, others []table
		for _, t := range s.upper {
			if t.prefix != s.upper[0].prefix {
				others = append(others, t)
			} else if t.level == 0 {
				pile = append(pile, t)
			}
		}
		s.upper = others
		if depth(pile) >= s.stopLayers/2 && !slices.ContainsFunc(pile, func(t table) bool { return t.damaged }) {
			return &Job{extents: []extent{total(pile)}, method: atOnce}, s
		}
	}
	return nil, s
}

// depth returns the greatest number of tables that overlap at one key.
func depth(tables []table) (deepest int) {
	for i := range tables {
		key, n := tables[i].keys.Start, 0
		for j := range tables {
			if r := tables[j].keys; bytes.Compare(r.Start, key) <= 0 && bytes.Compare(key, r.End) < 0 {
				n++
			}
		}
		deepest = max(deepest, n)
	}
	return deepest
}
