package coordinator

import (
	"fmt"
	"testing"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// removal follows the removal of two keys in one lane through splits. The first key begins in shard 1 and ends up in its
// child, shard 3. The second is in shard 2, which the removal has not reached yet.
type removal struct {
	t    *testing.T
	f    *fakeCluster
	call *call
}

func newRemoval(t *testing.T) *removal {
	keyOf := func(shard sharding.Shard) string {
		f := newFake(3, 1, 3)
		f.splitShard()
		f.splitShard()
		for i := 0; ; i++ {
			if key := fmt.Sprint("key ", i); f.m.ShardOfKey(testBucket, key) == shard {
				return key
			}
		}
	}
	w := &call{size: 2, known: make([]wire.State, 2), BatchRequest: wire.BatchRequest{
		Op: wire.OpRemove, Bucket: testBucket, Keys: []string{keyOf(3), keyOf(2)}, EntryBytes: 1 << 20,
	}}
	r := &removal{t, newFake(3, 1, 3), w}
	w.cut(r.f.m, kv.Limits{})
	r.split()
	return r
}

func (r *removal) split() {
	r.f.splitShard()
	must(r.t, r.call.assign(r.f.m))
}

// answer gives a result to everything that a shard would be sent now.
func (r *removal) answer(shard sharding.Shard, result wire.Result) {
	for _, p := range r.call.parts {
		if p.shard != shard {
			continue
		}
		var a wire.PartAnswer
		p.sent = p.toSend(false)
		for range p.sent {
			a.Results = append(a.Results, result)
		}
		(&batch{op: wire.OpRemove, call: r.call}).handleWritePart(p, &a, false)
	}
}

func removed(pairs uint64) wire.Result { return wire.Result{Outcome: kv.OutcomeApplied, Value: pairs} }

func TestAShardsCountIsTakenOnceAcrossSplits(t *testing.T) {
	for name, steps := range map[string]func(*removal){
		"the shard has answered": func(r *removal) {
			r.answer(1, removed(1))
			r.split()
			r.answer(2, removed(1))
			r.split()
		},
		"a node has added the count of an unknown child": func(r *removal) {
			r.answer(1, removed(1))
			r.split()
			for r.f.m.ShardOfKey(testBucket, r.call.Keys[0]) == 3 {
				r.split()
			}
			r.answer(3, removed(1)) // in case it is asked again
		},
		"only its child has answered": func(r *removal) {
			r.answer(1, wire.Result{Outcome: kv.OutcomeUnknown})
			r.split()
			r.answer(3, removed(0))
			r.split()
		},
	} {
		r := newRemoval(t)
		steps(r)
		second := r.f.m.ShardOfKey(testBucket, r.call.Keys[1])
		r.answer(1, removed(1))
		if r.call.known[1] != wire.Applied {
			r.answer(second, removed(1))
		}
		if r.call.value != 2 {
			t.Errorf("%s: counted %d removed pairs, want 2", name, r.call.value)
		}
	}
}
