package fsm

import (
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/fsm/internal/pebblerow"
	"github.com/manykv/manykv/sharding"
)

// registry has the open machines of a store.
type registry struct {
	machines atomic.Int64 // the length of data, for callers without the lock

	mu        sync.Mutex // guards the fields below; taken inside the gate, view.mu and staging.mu
	data      map[sharding.Shard]*Data
	catalogue *Catalogue
}

func (r *registry) machinesOfData() []*Data {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Collect(maps.Values(r.data))
}

// machineOf returns the machine of a shard, or nil if it is not open.
func (r *registry) machineOf(shard sharding.Shard) state {
	r.mu.Lock()
	defer r.mu.Unlock()
	if shard == sharding.Meta && r.catalogue != nil {
		return r.catalogue
	}
	if d := r.data[shard]; d != nil {
		return d
	}
	return nil
}

// opened is machineOf for a data shard.
func (r *registry) opened(shard sharding.Shard) *Data {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.data[shard]
}

// forgetData removes the machine of a data shard, if it is open.
func (r *registry) forgetData(shard sharding.Shard) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.data, shard)
	r.machines.Store(int64(len(r.data)))
}

// Holds reports whether the store has the state of a data shard whose machine is not open. An
// unreadable state counts.
func (s *Store) Holds(shard sharding.Shard) (bool, error) {
	if err := s.acquire(); err != nil {
		return false, err
	}
	defer s.release()
	b, err := pebblerow.Get(s.db, layout.Key(shard, layout.TagRecord, ""))
	return b != nil || IsDamage(err), s.unlessRepairable(err)
}

// Child returns what the rows of a parent say about one of its children, or nil if they don't mention it. The
// parent's machine need not be open. A damaged row counts as missing.
func (s *Store) Child(parent, child sharding.Shard) (*Child, error) {
	if err := s.acquire(); err != nil {
		return nil, err
	}
	defer s.release()
	name := layout.ChildKey(parent, child)
	b, err := pebblerow.Get(s.db, name) // a split is never buffered
	if err != nil || b == nil {
		return nil, s.unlessRepairable(err)
	}
	c, err := layout.DecodeChild(name[layout.NameOffset:], b)
	if err != nil {
		return nil, fmt.Errorf("fsm: child %d of shard %d: %w", child, parent, err)
	}
	return &c, nil
}

// intactData returns the open machines of the data shards that are not damaged.
func (r *registry) intactData() []*Data {
	return slices.DeleteFunc(r.machinesOfData(), func(d *Data) bool { return d.Damage() != nil })
}
