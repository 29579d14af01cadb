package fsm

import (
	"math/rand/v2"
	"sync"
	"sync/atomic"

	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/fsm/internal/rowtable"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/sharding"
)

// A missing key has no version, so a check cannot tell whether it has existed in between. A reader can therefore ask a replica
// to track the key. It gets a number, an absence, which stays valid until an entry sets the key. Absences are not replicated: the
// leader checks them when it proposes a change, and the log has only its verdict (docs/decisions/atomic-changes.md).

const (
	// storeAbsences is how many keys the newer halves of a store's tables hold together: about 10 MiB.
	storeAbsences = 1 << 18
	// minAbsences is the least that one shard's newer half holds.
	minAbsences = 2 * codec.MaxAbsences
	// absenceTime is how long, in ms of shard time, a key stays tracked at least, unless the table is full. Once
	// it is empty, writes no longer pay for a lookup.
	absenceTime = 10 * 60_000
)

// absences has the tracked keys of a replica, by hash. It forgets the older half when the newer one is full or old.
type absences struct {
	used atomic.Bool // the table may have keys

	mu           sync.Mutex // guards the fields below; held alone
	newer, older map[uint64]uint64
	since        uint64 // the shard time at which newer began
}

// TrackAbsences returns an absence for each key. It is valid for a key that a later read finds missing.
func (d *Data) TrackAbsences(bucket uint64, keys []string) []uint64 {
	a, out := &d.absences, make([]uint64, len(keys))
	limit := max(storeAbsences/int(max(1, d.store.machines.Load())), minAbsences)
	a.mu.Lock()
	defer a.mu.Unlock()
	for i, key := range keys {
		hash := sharding.HashString(bucket, key)
		out[i] = a.find(hash)
		if out[i] == 0 {
			out[i] = codec.MinAbsence + 1 + rand.Uint64N(codec.MinAbsence) // random, so that no other replica or process accepts it
		}
		if a.newer == nil || len(a.newer) >= limit {
			a.older, a.newer, a.since = a.newer, make(map[uint64]uint64), d.Time()
		}
		a.newer[hash] = out[i]
	}
	a.used.Store(true)
	return out
}

// StillAbsent reports whether no applied entry has set one of the keys with an absence in a change. It also
// returns false if this replica cannot tell.
func (d *Data) StillAbsent(p *codec.ChangePiece) bool {
	d.absences.mu.Lock()
	defer d.absences.mu.Unlock()
	for i := range p.Absences() {
		if hash, absence := p.Absence(i); absence == 0 || d.absences.find(hash) != absence {
			return false
		}
	}
	return true
}

// find returns the absence of a key, or 0. The caller holds mu.
func (a *absences) find(hash uint64) uint64 {
	if absence, ok := a.newer[hash]; ok {
		return absence
	}
	return a.older[hash]
}

// note ends the absences of the keys that a batch sets. It runs after readers can see the rows, so a key that is tracked too
// late for this call is read after the batch.
func (a *absences) note(rows []rowtable.Write, now uint64) {
	if !a.used.Load() {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	for i := range rows {
		if r := &rows[i]; r.Value != nil && layout.BucketOf(r.Key) != 0 {
			delete(a.newer, layout.HashOf(r.Key))
			delete(a.older, layout.HashOf(r.Key))
		}
	}
	if now > a.since+absenceTime {
		a.older, a.newer, a.since = a.newer, make(map[uint64]uint64), now
	}
	a.used.Store(len(a.newer)+len(a.older) > 0)
}

// restart ends all absences, because the state has been replaced.
func (a *absences) restart() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.newer, a.older = nil, nil
}
