package space

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/sharding"
)

// This file decides what a node does next to get disk space back. It reads no clock and touches no
// disk. One goroutine of the node collects Facts, calls Recovery.Next, executes the Step, and
// repeats.
//
// Data may not use a disk's margin, which stays free for compactions, nor its reserve, a file that
// the node shrinks for its own writes. The disk is low when little else is left, full when nothing
// is, and exhausted when half of the margin is gone, too.
//
// The simple part is to stop the growth. A shard refuses new data once its voters lack a majority
// that is not full. A full node keeps replicating until it is exhausted, and then pauses the
// replicas whose shards have a majority without it. Reads and deletions continue, as long as the
// journal has room.
//
// The complication is that freeing space needs space: a deletion is a log entry, and a compaction
// writes before it deletes. So the steps escalate, from the cheapest to giving up a replica.
//
// While serving, the node goes through this list every 5 s, and skips what does not apply:
//
//	TruncateJournal  the disk is full
//	CompactAll       the disk is full; after a success, it pauses four times as long as it took
//	Reclaim          CompactAll has not failed; it pauses in the same way, unless the disk is low
//	EndTransfers     CompactAll or Reclaim ran out of space
//	StartOver        replicas have lacked room for 20 s; then every 10 s, also during a compaction
//
// A node that starts with less free space than 3/8 of its margin plus its logs
// might fail while it applies them. It keeps its data shards closed, and goes through these states:
//
//	state       step                 until                                      next state
//	starting    TruncateJournal                                                 compacting
//	compacting  CompactUntilFree     the logs plus half the margin fit
//	                                 or nothing is gained, and
//	                                 - the logs plus 3/8 of the margin fit,
//	                                   and compactions have room                serving
//	                                 - the cluster has fewer than three nodes   serving
//	                                 - otherwise                                dropping
//	dropping    StartOver, every 1 s a replica was dropped                      dropped
//	                                 one or two minutes have passed             voting
//	voting      OpenPassive, then
//	            StartOver, every 1 s a replica was dropped                      dropped
//	                                 a minute has passed                        serving
//	dropped     CompactUntilFree                                                serving
//
// Nodes that all lack room would wait for each other's majorities. So a voting node opens most
// of its replicas without applying their logs, and tries to drop one of the rest.
//
// Serving begins with OpenShards. Any error before that leads to Stop, as does one of StartOver.
//
// To start over, a replica drops its state and receives the shard again. That is its only way out
// if it has no room to catch up: deletions follow entries that it cannot store, and a snapshot
// needs room beside the state that it replaces. Candidates says for which replicas that is
// worthwhile. The step drops the first for which it is also safe: a majority without it has
// committed all that it has.
//
// Three things cannot wait for a step, because they happen inside a write to the store. An entry with
// new TTLs runs CompactUntilFree itself if its copies do not fit. The store compacts in small steps
// if writes wait for a compaction that does not fit. And a flush without room is retried. The node
// stops if that takes 2 minutes, if writes wait 10 s for a compaction without room, or if the journal
// or the store's manifest cannot be written. Its next start begins at the table above.

const (
	// RoundPause is the pause between two rounds of a serving node.
	RoundPause = 5 * time.Second
	// restFactor is how many times as long as a compaction took the next of its kind is put off.
	restFactor = 4
	// startOverAfter is how long replicas lack room before one starts over. Compactions often free
	// enough by then.
	startOverAfter = 20 * time.Second
	// startOverEvery is the pause after an attempt, in which a dropped replica's space becomes
	// free.
	startOverEvery = 10 * time.Second

	// compactTimeout is how long a starting node compacts before it checks whether that helps.
	compactTimeout = 20 * time.Second
	// majorityWait is how long a starting node waits for a majority that can replace a replica, and
	// majorityPoll how often it asks.
	majorityWait, majorityPoll = time.Minute, time.Second
	// stagger is how much longer each of staggeredNodes waits than the one before it. Nodes without
	// room would otherwise wait for each other. One opens its shards first, so the next can start
	// over.
	stagger, staggeredNodes = 10 * time.Second, 7
	// votingWait lets the next nodes start to vote, and then lets one of them drop a replica and compact.
	// If that node is behind, no other can drop a replica until it has room to catch up.
	votingWait = 2*stagger + 2*compactTimeout
	// minNodes is the smallest cluster that has a majority without one of its nodes.
	minNodes = 3
)

// Action is the kind of a Step.
type Action int

// The actions. A serving node considers the first ones in this order.
const (
	Wait             Action = iota // pause for Step.Duration
	TruncateJournal                // remove the entries that the store has
	CompactAll                     // free overwritten values, and deletions that the store has not noted
	Reclaim                        // compact where the store has noted deletions
	EndTransfers                   // close interrupted snapshot streams, which keep old tables
	StartOver                      // drop the first of the Candidates that the other nodes can replace
	CompactUntilFree               // compact until Step.Bytes are free, for at most Step.Duration
	OpenPassive                    // open the replicas for which Votes is true, but apply nothing
	OpenShards                     // let the replicas apply their logs
	Stop                           // stop the node with the last step's error
)

// Step is what a node does next.
type Step struct {
	Action   Action
	Duration time.Duration
	Bytes    int64
}

// Outcome is how a Step has ended.
type Outcome int

// The outcomes.
const (
	Done   Outcome = iota
	Freed          // Reclaim has found deleted data, or StartOver has dropped a replica
	NoRoom         // an error for lack of space
	Failed         // any other error
)

// Facts is what a node knows between two steps.
type Facts struct {
	Now      time.Time
	Outcome  Outcome // how the last step ended
	Disk     coordinator.DiskState
	Free     int64 // bytes, including the reserve
	LogBytes int64 // the journal's live entries, which a start applies again
	Cramped  bool  // a compaction has recently lacked room
	Trouble  bool  // some open replica cannot catch up
	Nodes    int   // the size of the cluster; 0 if it is unknown
	Rank     int   // this node's position among them
}

func (f Facts) failed() bool { return f.Outcome == NoRoom || f.Outcome == Failed }

type state int

const (
	starting state = iota
	compacting
	dropping
	voting
	dropped
	serving
)

// Recovery is the state machine that frees a node's disk space.
type Recovery struct {
	margin     int64
	freeAtOpen int64 // before the stores were opened
	state      state
	last       Action // the last step
	before     Facts  // what was known when it began

	giveUpAt    time.Time // when the state dropping ends; voting ends votingWait later
	compactAt   time.Time // the earliest time for CompactAll
	reclaimAt   time.Time // the same for Reclaim, unless the disk is low
	startOverAt time.Time // the same for StartOver; zero while no replica is in trouble
}

// NewRecovery returns the state of a node that starts with so many free bytes, including its
// reserve.
func NewRecovery(margin, free int64) Recovery {
	return Recovery{margin: margin, freeAtOpen: free}
}

// Serving reports whether the node may have opened its data shards.
func (r Recovery) Serving() bool { return r.state == serving }

// Next returns the next state, and the step to execute. It is a pure function.
func (r Recovery) Next(f Facts) (Recovery, Step) {
	var step Step
	switch {
	case f.failed() && (r.state != serving || r.last == StartOver):
		step = Step{Action: Stop}
	case r.state == serving:
		r = r.scheduleCompactions(f).scheduleStartOver(f)
		step = r.nextServing(f)
	default:
		if r.state < dropping {
			r.giveUpAt = f.Now.Add(majorityWait + time.Duration(f.Rank%staggeredNodes)*stagger)
		}
		r.state, step = r.nextStarting(f)
	}
	r.last, r.before = step.Action, f
	return r, step
}

func (r Recovery) nextStarting(f Facts) (state, Step) {
	switch r.state {
	case starting:
		if r.freeAtOpen < r.neededToApply(f) {
			return compacting, Step{Action: TruncateJournal}
		}
	case compacting:
		wanted := r.margin/2 + f.LogBytes
		helps := r.last == TruncateJournal || f.Free > r.before.Free
		switch {
		case f.Free < wanted && helps:
			return compacting, Step{Action: CompactUntilFree, Bytes: wanted, Duration: compactTimeout}
		case f.Nodes >= minNodes && (f.Free < r.neededToApply(f) || f.Free < wanted && f.Cramped):
			return dropping, Step{Action: StartOver}
		}
	case dropping, voting:
		switch {
		case f.Outcome == Freed: // use the space before the shard returns and takes it again
			return dropped, Step{Action: CompactUntilFree, Bytes: math.MaxInt64, Duration: compactTimeout}
		case r.last == StartOver:
			return r.state, Step{Action: Wait, Duration: majorityPoll}
		case r.state == dropping && !f.Now.Before(r.giveUpAt):
			return voting, Step{Action: OpenPassive}
		case f.Now.Before(r.giveUpAt.Add(votingWait)):
			return r.state, Step{Action: StartOver}
		}
	}
	return serving, Step{Action: OpenShards}
}

// neededToApply returns the free space below which a node may get stuck while it applies its logs. They may all be
// new data. Beside them, new TTLs and the compaction that frees their old copies need six tables, and the
// margin of a small disk has room for sixteen.
func (r Recovery) neededToApply(f Facts) int64 { return f.LogBytes + r.margin*6/16 }

// Votes reports whether a voting node opens its replica of a shard. Exactly one replica stays closed.
func Votes(g *sharding.Group, node sharding.NodeID) bool {
	return slices.Sorted(slices.Values(g.Replicas))[int(g.Shard)%len(g.Replicas)] != node
}

// nextServing returns the first step after the last one that applies.
func (r Recovery) nextServing(f Facts) Step {
	ahead := func(a Action) bool { return r.last < a || r.last == OpenShards }
	due := func(at time.Time) bool { return !f.Now.Before(at) }
	switch {
	case ahead(TruncateJournal) && f.Disk.Full():
		return Step{Action: TruncateJournal}
	case ahead(CompactAll) && f.Disk.Full() && due(r.compactAt):
		return Step{Action: CompactAll}
	case ahead(Reclaim) && !f.failed() && (f.Disk != coordinator.DiskOK || due(r.reclaimAt)):
		return Step{Action: Reclaim}
	case ahead(EndTransfers) && f.Outcome == NoRoom:
		return Step{Action: EndTransfers}
	case ahead(StartOver) && f.Trouble && due(r.startOverAt):
		return Step{Action: StartOver}
	}
	return Step{Action: Wait, Duration: RoundPause}
}

// scheduleCompactions updates when the compactions of a serving node are due.
func (r Recovery) scheduleCompactions(f Facts) Recovery {
	rested := f.Now.Add(restFactor * f.Now.Sub(r.before.Now))
	switch {
	case r.last == CompactAll && !f.failed():
		r.compactAt = rested
	case r.last == Reclaim && r.before.Disk != coordinator.DiskOK:
		r.reclaimAt = f.Now // the deletions that are meant to free the disk may have continued
	case r.last == Reclaim && f.Outcome == Freed:
		r.reclaimAt = rested
	}
	return r
}

// scheduleStartOver starts or stops the wait for StartOver.
func (r Recovery) scheduleStartOver(f Facts) Recovery {
	switch {
	case !f.Trouble:
		r.startOverAt = time.Time{}
	case r.startOverAt.IsZero():
		r.startOverAt = f.Now.Add(startOverAfter)
	case r.last == StartOver:
		r.startOverAt = f.Now.Add(startOverEvery)
	}
	return r
}

// During reports whether to execute StartOver while CompactAll or Reclaim is still running, which
// can take hours. The node calls it every RoundPause meanwhile.
func (r Recovery) During(f Facts) (_ Recovery, startOver bool) {
	r = r.scheduleStartOver(f)
	if !f.Trouble || f.Now.Before(r.startOverAt) {
		return r, false
	}
	r.startOverAt = f.Now.Add(startOverEvery)
	return r, true
}

// Condition says whether a replica keeps up with its shard, or why not.
type Condition int

// The conditions.
const (
	Healthy          Condition = iota
	Rebuilding                 // it began empty, and has no vote until it has caught up
	Paused                     // it refuses entries, because the disk is exhausted
	SnapshotTooLarge           // the snapshot that it needs did not fit beside its state
	Unusable                   // it cannot run, as when a start has no room for its log
)

// InTrouble reports whether a replica cannot catch up.
func (c Condition) InTrouble() bool { return c != Healthy && c != Rebuilding }

// Replica describes a node's replica of a data shard. Unknown sizes are 0.
type Replica struct {
	Shard     sharding.Shard
	Condition Condition
	Bytes     int64
	PeerBytes int64 // the size of the newest replica on another node
}

// gain returns the space that starting over frees for good, which may be negative.
func (r Replica) gain() int64 { return r.Bytes - r.PeerBytes }

// priority orders candidates. An unusable replica is dropped for the space that it frees at once.
func (r Replica) priority() int64 {
	if r.Condition == Unusable {
		return r.Bytes
	}
	return r.gain()
}

// Candidates returns the replicas that should start over, the best first. deficit is how many bytes
// the disk must lose to be clear of exhaustion; it is negative if the disk may grow.
//
// An unusable replica is always a candidate. One that is only outdated is better than none, so it
// stays unless the node will have room once all its replicas are as large as their peers.
func Candidates(replicas []Replica, deficit int64) []Replica {
	var gain int64
	for _, r := range replicas {
		if r.Condition == Rebuilding { // one at a time, because it does not vote
			return nil
		}
		gain += r.gain()
	}
	var candidates []Replica
	for _, r := range replicas {
		helps := r.Condition == SnapshotTooLarge && r.Bytes > 0 || r.Condition == Paused && r.gain() > 0
		if r.Condition == Unusable || helps && gain >= deficit {
			candidates = append(candidates, r)
		}
	}
	slices.SortStableFunc(candidates, func(a, b Replica) int { return cmp.Compare(b.priority(), a.priority()) })
	return candidates
}
