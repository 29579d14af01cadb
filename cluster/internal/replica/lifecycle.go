package replica

import "cmp"

// A replica is always in one phase, and the table below says what it may do there. No other code
// combines the facts from which the phase follows.
//
//	                      replaying
//	                          ▼
//	joining ──caught up──► serving ◄──snapshot── empty
//	   ▲                   │  ▲
//	   │            damage ▼  │ data reads correctly, or is replaced (repairplan.go)
//	   └──starts over── stateDamaged, logDamaged
//
// A Replica that has skipped entries never applies again. The Set opens a new one in its place.
type phase int

const (
	serving      phase = iota
	joining            // it began with an empty log, and is catching up (votingstatus.go)
	replaying          // it applies the entries that it had applied before a crash (replay.go)
	empty              // it is a first voter of a child, and waits for the child's state (child.go)
	passive            // the disk has no room to apply its log (passive.go)
	stateDamaged       // its state is unreadable or missing, but its log is intact
	stalled            // it would be joining, but is passive or has a damaged state
	logDamaged         // its vote could elect a leader that lacks acknowledged writes
)

// Abilities says what a replica may do.
type Abilities struct {
	Store bool // run Raft, and store entries
	Apply bool // apply entries, and take snapshots
	Vote  bool // take part in elections
	Count bool // count as a copy of the shard, from which others can be repaired
	Serve bool // answer requests
	// Lead means to act as the leader. Other voters can win elections, because they may have entries
	// that nobody else has. They pass these on and hand over (stepdown.go).
	Lead bool
}

var abilities = [...]Abilities{
	serving:      {Store: true, Apply: true, Vote: true, Count: true, Serve: true, Lead: true},
	joining:      {Store: true, Apply: true},
	replaying:    {Store: true, Apply: true, Vote: true, Count: true, Lead: true},
	empty:        {Store: true, Apply: true, Vote: true},
	passive:      {Store: true, Vote: true, Count: true},
	stateDamaged: {Store: true, Vote: true},
	stalled:      {Store: true},
	logDamaged:   {},
}

// condition is what is known about a replica at one moment.
type condition struct {
	joining     bool // it began with an empty log and has yet to catch up, even if it is stalled
	replaying   bool
	empty       bool
	passive     bool
	logDamage   error
	stateDamage error

	rebuilding string // the damage after which this joining replica started over, if any
	waiting    string // what its repair waits for, if that is known
}

func (c condition) phase() phase {
	switch {
	case c.logDamage != nil:
		return logDamaged
	case c.joining && c.halted() != nil:
		return stalled
	case c.stateDamage != nil, c.empty && c.passive:
		return stateDamaged
	case c.joining:
		return joining
	case c.passive:
		return passive
	case c.empty:
		return empty
	case c.replaying:
		return replaying
	}
	return serving
}

func (c condition) can() Abilities { return abilities[c.phase()] }

// damage returns why the replica needs a repair, or nil.
func (c condition) damage() error { return cmp.Or(c.logDamage, c.stateDamage) }

// halted returns why the replica applies no entries, or nil if it does.
func (c condition) halted() error {
	if c.passive {
		return errPassive
	}
	return c.damage()
}

// condition returns the replica's condition. The machine is asked for its part, because any read
// can stop it, and that must take effect before the read returns.
func (r *Replica) condition() (c condition) {
	if published := r.published.Load(); published != nil {
		c = *published
	}
	c.stateDamage = r.machine.Damage()
	applied := r.machine.Position().Index
	c.replaying = applied < r.reached.Load()
	c.empty = r.group.Born > 0 && applied == 0 && len(r.servers.Servers) == 0
	return c
}

// publish changes the replica's condition. It may call change more than once.
func (r *Replica) publish(change func(*condition)) {
	for {
		before := r.published.Load()
		after := *cmp.Or(before, new(condition))
		change(&after)
		if r.published.CompareAndSwap(before, &after) {
			return
		}
	}
}

// Can returns what the replica may do now.
func (r *Replica) Can() Abilities { return r.condition().can() }

// Joining reports whether the replica began with an empty log, and is catching up.
func (r *Replica) Joining() bool { return r.condition().phase() == joining }
