package apply

import (
	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/sharding"
)

// Stored is the part of a State that is read from a shard's rows.
type Stored struct {
	area     *layout.Area
	unnamed  bool
	sessions *sessions
	dropped  []uint64
	children []layout.Child
	due      uint64
	orders   Orders
	fences   Fences
}

// Empty returns what a shard without rows has stored.
func Empty(shard sharding.Shard, a *layout.Area) *Stored {
	return &Stored{area: a, sessions: &sessions{shard: shard}, due: NoEnd, fences: Fences{}}
}

// Load reads the state of a shard with a record and an area. unnamed means that no row names the area's keyspace yet.
func Load(scan layout.Scan, shard sharding.Shard, rec *layout.Record, a *layout.Area, unnamed bool) (_ *Stored, err error) {
	stored := &Stored{area: a, unnamed: unnamed}
	if stored.sessions, err = loadSessions(scan, shard, rec.RunningTime(), rec.Index); err != nil {
		return nil, err
	}
	if stored.dropped, err = layout.Load(scan, shard, "dropped buckets", layout.NumberedKey(shard, layout.TagDropped), layout.DecodeNumber); err != nil {
		return nil, err
	}
	if stored.due, err = firstDue(scan, a); err != nil {
		return nil, err
	}
	if stored.children, err = layout.LoadChildren(scan, shard); err != nil {
		return nil, err
	}
	if stored.orders, err = layout.Load(scan, shard, "ordered buckets", layout.NumberedKey(shard, layout.TagOrder), layout.DecodeOrderRow); err != nil {
		return nil, err
	}
	if stored.fences, err = loadFences(scan, shard); err != nil {
		return nil, err
	}
	return stored, nil
}

// Reset replaces the state, and publishes it. stored must not be used again.
func (st *State) Reset(stored *Stored) {
	st.unnamed = stored.unnamed
	st.sessions = stored.sessions
	st.nextDue = stored.due
	st.nextOrders = &stored.orders
	st.nextFences = &stored.fences
	st.orders.Store(st.nextOrders)
	st.children.Store(&stored.children)
	st.area.Store(stored.area)
	st.due.Store(st.nextDue)
	st.publishSessions()
	st.droppedIDs.Store(&stored.dropped)
	st.fences.Store(st.nextFences)
}
