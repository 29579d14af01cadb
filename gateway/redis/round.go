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
	uses  []*values.Pair          // one for each key of each operation, followed by those that a bulk wants
	index map[string]*values.Pair // the pairs by key, if addDistinct has many uses

	// Replies are copies, so most rounds reuse their memory once they have answered.
	buffers coordinator.Buffers
	kept    bool // scripts and the parts of transactions keep pairs or values for later, so nothing is reused
}

var rounds = sync.Pool{New: func() any { return &round{index: make(map[string]*values.Pair)} }}

// maxPooledUses is the size of the largest round whose memory is reused.
const maxPooledUses = 2048

// newRound returns a round with room for some uses.
func newRound(uses int) *round {
	r := rounds.Get().(*round)
	r.keys, r.pairs, r.uses = slices.Grow(r.keys, uses), slices.Grow(r.pairs, uses), slices.Grow(r.uses, uses)
	return r
}

// add adds a use of a new pair for each key.
func (r *round) add(keys ...string) {
	from := len(r.keys)
	r.keys = append(r.keys, keys...)
	r.pairs = r.pairs[:len(r.keys)]
	for i := from; i < len(r.keys); i++ {
		r.uses = append(r.uses, &r.pairs[i])
	}
}

// addDistinct adds a use of a key, which shares the pair of its earlier uses. The round will have so many uses in all.
func (r *round) addDistinct(key string, uses int) {
	var known *values.Pair
	if uses > fewKeys {
		known = r.index[key]
	} else if i := slices.Index(r.keys, key); i >= 0 {
		known = &r.pairs[i]
	}
	if known != nil {
		r.uses = append(r.uses, known)
		return
	}
	r.add(key)
	if uses > fewKeys {
		r.index[key] = &r.pairs[len(r.pairs)-1]
	}
}

// end recycles a round, which may be nil.
func (r *round) end() {
	if r == nil {
		return
	}
	r.buffers.Release()
	if r.kept || len(r.uses) > maxPooledUses {
		return
	}
	clear(r.pairs)
	clear(r.uses)
	clear(r.keys)
	clear(r.index)
	r.keys, r.pairs, r.uses = r.keys[:0], r.pairs[:0], r.uses[:0]
	rounds.Put(r)
}

// versions returns the round without its values.
func (r *round) versions() *round {
	for i := range r.pairs {
		p := &r.pairs[i]
		*p = values.Pair{State: kv.Item{Version: p.State.Version}, ReadErr: p.ReadErr}
	}
	r.buffers.Release()
	return r
}

// compareWith settles the keys that have not changed since the previous round, if any. For a missing key, that proves
// nothing, because it may have existed in between. It is the best evidence if the key cannot be dated.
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
