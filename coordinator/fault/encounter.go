package fault

import (
	"context"
	"time"

	"github.com/manykv/manykv/sharding"
)

// parentTimeout limits the wait for a parent that is suspended. The call then meets no fault.
const parentTimeout = 10 * time.Second

// encounter is a call's meeting with a fault. One injector counts those of all nodes. If each child counted its own,
// "the next write" would be one write on each node.
type encounter struct {
	Kind  encounterKind
	Shard sharding.Shard
	Loss  int // its number
	Call  callID
	Final bool // see Injector.hits
}

type encounterKind uint8

const (
	turnedAway encounterKind = iota
	refusedWrite
	brokeConnection
	mayLoseWrite
	mayLoseSwitch
)

// meet records an encounter, and reports whether a message is lost. The caller must not hold mu.
func (in *Injector) meet(e encounter) (lost bool) {
	if in.parent != nil {
		ctx, cancel := context.WithTimeout(context.Background(), parentTimeout)
		defer cancel()
		r, _ := in.parent.call(ctx, request{Encounter: &e}) // without a parent, there are no faults
		return r.Lost
	}

	in.mu.Lock()
	defer in.mu.Unlock()
	switch l := in.loss; {
	case e.Kind == turnedAway:
		in.turnedAway[e.Shard] = true
	case e.Kind == refusedWrite:
		in.refusedWrite = true
	case l == nil:
	case e.Kind == brokeConnection:
		l.broke = true
	case e.Loss != l.Number: // it has been replaced
	case e.Kind == mayLoseWrite:
		return l.count(e.Call, e.Shard, e.Final)
	case l.fired < l.Attempts:
		l.fired++
		return true
	}
	return false
}
