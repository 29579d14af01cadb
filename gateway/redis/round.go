package redis

import (
	"slices"
	"sync"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/gateway/redis/values"
	"github.com/manykv/manykv/kv"
)

// round has the pairs that one read has returned.
type round struct {
	keys  []string
	pairs []values.Pair
	uses  []*values.Pair // one for each key of each operation, followed by those that a bulk wants

	// Replies are copies, so most rounds reuse their memory once they have answered.
	buffers  coordinator.Buffers
	scripted bool // scripts keep their pairs, so nothing is reused
}

var rounds = sync.Pool{New: func() any { return new(round) }}

// maxPooledUses is the size of the largest round whose memory is reused.
const maxPooledUses = 2048

// newRound returns a round with empty pairs. places has the index in keys of each use; nil: each key is used once.
func newRound(keys []string, places []int) *round {
	r := rounds.Get().(*round)
	r.keys, r.pairs = keys, slices.Grow(r.pairs, len(keys))[:len(keys)]
	for _, place := range places {
		r.uses = append(r.uses, &r.pairs[place])
	}
	for i := 0; places == nil && i < len(keys); i++ {
		r.uses = append(r.uses, &r.pairs[i])
	}
	return r
}

// end recycles a round, which may be nil.
func (r *round) end() {
	if r == nil {
		return
	}
	r.buffers.Release()
	if r.scripted || len(r.uses) > maxPooledUses {
		return
	}
	clear(r.pairs)
	clear(r.uses)
	r.keys, r.pairs, r.uses = nil, r.pairs[:0], r.uses[:0]
	rounds.Put(r)
}

// versions returns the round without its values.
func (r *round) versions() *round {
	for i := range r.pairs {
		r.pairs[i] = values.Pair{State: kv.Item{Version: r.pairs[i].State.Version}, ReadErr: r.pairs[i].ReadErr}
	}
	r.buffers.Release()
	return r
}

// compareWith settles the keys that have not changed since the previous round, if any. For a missing key, that proves
// nothing, because it may have existed in between. It is the best evidence while older nodes cannot date the key.
func (r *round) compareWith(previous *round) {
	if previous == nil {
		return
	}
	before := make(map[string]*values.Pair, len(previous.keys))
	for i, key := range previous.keys {
		before[key] = &previous.pairs[i]
	}
	for i := range r.pairs {
		p, old := &r.pairs[i], before[r.keys[i]]
		if old != nil && old.ReadErr == nil && old.State.Version == p.State.Version && (p.State.Version != 0 || p.Undated) {
			p.Recent = false
		}
	}
}

// give passes the last pairs of a round to a bulk. Their values are never reused.
func (r *round) give(wanted []*values.Pair) {
	for i, from := range r.uses[len(r.uses)-len(wanted):] {
		*wanted[i] = values.Pair{Key: wanted[i].Key, State: from.State, Loaded: true, ReadVersion: from.State.Version, Recent: from.Recent, ReadErr: from.ReadErr}
		if len(from.State.Value) > 0 { // a write may be sent with the value, even after its command has timed out
			r.buffers = coordinator.Buffers{}
		}
	}
}
