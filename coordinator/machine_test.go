package coordinator

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// machineKey is one client's session in one shard.
type machineKey struct {
	shard  sharding.Shard
	client uint64
}

// machine is what a shard remembers about a client: the results so far of each call that the client
// has not acknowledged.
type machine struct {
	acked uint64
	calls map[uint64]*remembered
}

type remembered struct {
	results   []wire.Result
	inherited int    // number of results from before the shard was split off
	aside     []byte // the pieces of a large value so far
}

// clone returns a copy, for the new half of a shard that is split.
func (m *machine) clone() *machine {
	c := &machine{acked: m.acked, calls: make(map[uint64]*remembered)}
	for seq, call := range m.calls {
		c.calls[seq] = &remembered{results: slices.Clone(call.results), aside: slices.Clone(call.aside)}
		c.calls[seq].inherited = len(call.results)
	}
	return c
}

// apply applies a command like a shard's state machine. refuse, if it is not CodeOK, is the result
// if the command is new.
func (f *fakeCluster) apply(c copied, refuse kv.Code) wire.Result {
	w, err := codec.DecodeWrite(c.bytes)
	o := w.Origin
	if err != nil || o.Client == 0 || o.Seq <= o.Acked || o.Seq-o.Acked > codec.MaxOpenCalls {
		f.problems = append(f.problems, fmt.Errorf("a command of %+v: %w", o, err))
		return wire.Result{}
	}
	foreign := slices.ContainsFunc(f.writesOf(c.bytes), func(w write) bool { return f.m.ShardOfKey(testBucket, w.key) != c.shard })
	notOwner := wire.Result{Outcome: kv.OutcomeNotApplied, Code: kv.CodeUnavailable, Detail: "not the owner"}
	if foreign {
		return notOwner
	}
	m := f.machines[machineKey{c.shard, o.Client}]
	if m == nil {
		m = &machine{calls: make(map[uint64]*remembered)}
		f.machines[machineKey{c.shard, o.Client}] = m
	}
	m.acked = max(m.acked, o.Acked)
	for seq := range m.calls {
		if seq <= m.acked {
			delete(m.calls, seq)
		}
	}
	if o.Seq <= m.acked {
		return wire.Result{Forgotten: true, Code: kv.CodeUnknown, Detail: "forgotten"}
	}
	call := m.calls[o.Seq]
	if call == nil {
		call = &remembered{}
	}
	switch next := len(call.results); {
	case int(o.Entry) < next:
		r := call.results[o.Entry]
		if int(o.Entry) < call.inherited && codec.CountsDeleted(c.bytes) { // the parent tells how many
			r.Value = 0
		}
		return r
	case int(o.Entry) > next:
		return wire.Result{Outcome: kv.OutcomeNotApplied, Code: kv.CodeUnavailable, Detail: "out of order"}
	}
	m.calls[o.Seq] = call
	if slices.ContainsFunc(call.results, func(r wire.Result) bool { return r.Code == kv.CodeNoSpace }) {
		refuse = kv.CodeNoSpace
	}
	r := wire.Result{Outcome: kv.OutcomeNotApplied, Code: refuse, Detail: "the machine refuses"}
	if foreign {
		r = notOwner
	} else if refuse == kv.CodeOK {
		r = f.process(&w, call)
	}
	call.results = append(call.results, r)
	return r
}

// process executes a command.
func (f *fakeCluster) process(w *codec.Write, call *remembered) wire.Result {
	f.index++
	if w.Kind == codec.KindChange {
		return f.changeKeys(w)
	}
	refused := func(code kv.Code, value uint64) wire.Result {
		return wire.Result{Outcome: kv.OutcomeNotApplied, Code: code, Value: value, Detail: "the machine refuses"}
	}
	if w.Kind == codec.KindCancel {
		call.aside = nil
		return refused(kv.CodeNoSpace, 0)
	}
	for {
		k, v, ok := w.Next()
		if !ok {
			break
		}
		key := string(k)
		value := string(v)
		actual := f.versions[string(k)]
		if w.OfPiece() {
			if int(w.Offset) != len(call.aside) {
				call.aside = nil
				return refused(kv.CodeInvalid, 0)
			}
			call.aside = append(call.aside, v...)
			if w.Kind == codec.KindPiece {
				return wire.Result{Outcome: kv.OutcomeApplied}
			}
			value, call.aside = string(call.aside), nil
		}
		switch {
		case w.Kind == codec.KindDelete:
			f.applied = append(f.applied, write{key: key})
			delete(f.data, key)
			delete(f.versions, key)
			continue
		case w.Kind == codec.KindIncrement:
			was, err := strconv.ParseInt(cmp.Or(f.data[key], "0"), 10, 64)
			if err != nil {
				return refused(kv.CodeInvalid, 0)
			}
			f.put(key, strconv.FormatInt(was+w.Delta, 10))
			return wire.Result{Outcome: kv.OutcomeApplied, Value: uint64(was + w.Delta)}
		case (w.Kind == codec.KindSwap || w.Swaps) && actual != w.Version:
			return refused(kv.CodeConflict, actual)
		}
		f.put(key, value)
		if w.Kind == codec.KindSwap || w.Swaps {
			return wire.Result{Outcome: kv.OutcomeApplied, Value: f.index}
		}
	}
	return wire.Result{Outcome: kv.OutcomeApplied}
}

// changeKeys executes a change.
func (f *fakeCluster) changeKeys(w *codec.Write) wire.Result {
	var changes []kv.Change
	for key, value, ok := w.Next(); ok; key, value, ok = w.Next() {
		c := kv.Change{Key: string(key), Do: w.Do, Value: value}
		if actual := f.versions[c.Key]; w.Swaps && actual != w.Version {
			return wire.Result{Outcome: kv.OutcomeNotApplied, Code: kv.CodeConflict, Value: actual, Detail: "the machine refuses"}
		}
		changes = append(changes, c)
	}
	r := wire.Result{Outcome: kv.OutcomeApplied}
	for _, c := range changes {
		if c.Do == kv.ChangeSet {
			f.put(c.Key, string(c.Value))
			r.Value = f.index
			continue
		}
		if _, ok := f.data[c.Key]; ok {
			r.Value++
		}
		f.applied = append(f.applied, write{key: c.Key})
		delete(f.data, c.Key)
		delete(f.versions, c.Key)
	}
	return r
}

func (f *fakeCluster) put(key, value string) {
	f.applied = append(f.applied, write{key, value})
	f.data[key], f.versions[key] = value, f.index
}

// writesOf returns the keys of a command, each with its value, or a piece's.
func (f *fakeCluster) writesOf(command []byte) (out []write) {
	w, err := codec.DecodeWrite(command)
	if err == nil && w.Bucket != testBucket {
		err = fmt.Errorf("a command for bucket %d", w.Bucket)
	}
	if err != nil {
		f.problems = append(f.problems, err)
		return nil
	}
	for {
		key, value, ok := w.Next()
		if !ok {
			break
		}
		out = append(out, write{string(key), string(value)})
	}
	if err := w.Err(); err != nil || len(out) == 0 && w.Kind != codec.KindSet { // a set without keys is a placeholder
		f.problems = append(f.problems, fmt.Errorf("a command of %d keys: %w", len(out), err))
	}
	return out
}

// list returns a page of a shard.
func (f *fakeCluster) list(s sharding.Shard, cursor uint64, maxKeys int) wire.Page {
	var keys []string
	hash := func(key string) uint64 { return sharding.HashString(testBucket, key) }
	for key := range f.data {
		if f.m.ShardOfKey(testBucket, key) == s && hash(key) >= cursor {
			keys = append(keys, key)
		}
	}
	slices.SortFunc(keys, func(a, b string) int { return cmp.Or(cmp.Compare(hash(a), hash(b)), strings.Compare(a, b)) })
	if f.pageKeys > 0 {
		maxKeys = min(maxKeys, f.pageKeys)
	}
	if len(keys) <= maxKeys {
		page := wire.Page{Keys: keys}
		if g := f.visible().Group(s); g != nil && g.Range.Last > f.m.Group(s).Range.Last { // the caller expects more slots
			page.Next = afterSlot(f.m.Group(s).Range.Last)
		}
		return page
	}
	return wire.Page{Keys: keys[:maxKeys], Next: hash(keys[maxKeys-1]) + 1}
}
