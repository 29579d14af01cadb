package fsm

import (
	"errors"
	"fmt"
	"math/big"
	"slices"
	"strings"
	"time"

	"github.com/manykv/manykv/fsm/internal/apply"
	"github.com/manykv/manykv/fsm/internal/pebblerow"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// expected is the state that a log results in, computed with Go maps.
type expected struct {
	position Position
	time     uint64
	owns     bool
	command  []byte             // the client's command that is being applied
	pairs    map[string]refPair // by pairName
	dropped  map[uint64]bool
	sessions map[uint64]*refSession
}

type refPair struct {
	value   string
	version uint64
	end     uint64 // 0: none
}

// at returns a pair as of the present time.
func (e *expected) at(name string) refPair {
	p := e.pairs[name]
	if p.end != 0 && p.end <= e.time {
		return refPair{}
	}
	return p
}

// until returns the end of a pair that is written now.
func (e *expected) until(name string, ttl time.Duration) uint64 {
	switch ttl {
	case 0:
		return 0
	case kv.KeepTTL:
		return e.at(name).end
	default:
		return e.time + uint64(ttl.Milliseconds()) + 1
	}
}

type refSession struct {
	last, index, acked uint64
	calls              map[uint64]*refCall
}

type refCall struct {
	results   []refResult
	inherited int    // how many of them are the parent's
	bucket    uint64 // the bucket and key that aside belongs to
	key       string
	aside     string
}

// refResult is the class of a result's error, and its value; of a bundle those of each
// command.
type refResult struct {
	class error
	value uint64
	each  []refResult
	keys  string
}

func (want refResult) is(got Result) bool {
	return got.Value == want.value && string(got.KeyResults) == want.keys && errors.Is(got.Err, want.class) && (want.class != nil || got.Err == nil) &&
		slices.EqualFunc(want.each, got.Each, refResult.is)
}

func pairName(bucket uint64, key string) string { return fmt.Sprintf("%d/%s", bucket, key) }

// upTo applies the log's entries up to an index.
func (r *replica) upTo(index uint64) expected {
	e := expected{
		pairs:    make(map[string]refPair),
		dropped:  make(map[uint64]bool),
		sessions: make(map[uint64]*refSession),
	}
	if r.begin != nil {
		e = r.begin()
	}
	for _, entry := range r.log {
		if entry.Index <= index {
			e.apply(r.owned, entry)
		}
	}
	return e
}

var (
	modelKeys     = []string{"", "a", "b", "c", "d", "e", "f", "g", "h", "i"}
	modelBuckets  = []uint64{1, 2, 3}
	modelCommands = []string{
		"set", "set", "set", "delete", "increment", "increment", "increment", "swap", "swap", "piece", "piece", "piece", "last", "last",
		"set", "set", "set", "delete", "increment", "increment", "increment", "swap", "swap", "piece", "piece", "piece", "last", "last",
		"set for", "set for", "set for", "change", "change", "change", "change", "change", "last for", "last for", "sweep", "sweep", "sweep",
		"expire", "expire", "many", "many", "many", "many", "many", "many",
		"lead", "lead", "configuration", "cut", "junk", "drop", "cancel", "cancel",
	}
)

// apply applies one entry.
func (e *expected) apply(owned sharding.Range, entry Entry) refResult {
	e.position.Index = entry.Index
	e.position.Term = entry.Term
	e.time = max(e.time, entry.Time)
	if len(entry.Command) == 0 {
		return refResult{}
	}
	for client, s := range e.sessions {
		if e.time-s.last >= apply.SessionTTL {
			delete(e.sessions, client)
		}
	}
	kind, body, err := codec.Header(entry.Command)
	switch {
	case err != nil:
		return refResult{class: kv.ErrInvalid}
	case kind == codec.KindLead:
		e.owns, e.position.LeadTerm = true, entry.Term
		return refResult{}
	case kind == codec.KindDrop:
		bucket := body.U64()
		e.dropped[bucket] = true
		for name := range e.pairs {
			if strings.HasPrefix(name, pairName(bucket, "")) {
				delete(e.pairs, name)
			}
		}
		return refResult{}
	case kind == codec.KindSplit:
		return refResult{} // see replica.split
	case kind == codec.KindSweep, kind == codec.KindExpire:
		return refResult{} // what has ended is not there, removed or not
	case kind == codec.KindBundle:
		commands, err := codec.DecodeBundle(entry.Command)
		if err != nil {
			return refResult{class: kv.ErrInvalid}
		}
		var r refResult
		for _, c := range commands {
			r.each = append(r.each, e.write(owned, entry.Index, c))
		}
		return r
	}
	return e.write(owned, entry.Index, entry.Command)
}

// write applies a client's command.
func (e *expected) write(owned sharding.Range, index uint64, command []byte) refResult {
	w, err := codec.DecodeWrite(command)
	if err != nil {
		return refResult{class: kv.ErrInvalid}
	}
	e.command = command
	var pairs []kv.Change
	foreign := !e.owns
	for key, value, ok := w.Next(); ok; key, value, ok = w.Next() {
		foreign = foreign || !owned.Contains(sharding.SlotOf(sharding.Hash(w.Bucket, key)))
		pairs = append(pairs, kv.Change{Key: string(key), Value: value, Check: w.Swaps, Version: w.Version, Do: w.Do, TTL: w.TTL})
	}
	switch {
	case w.Err() != nil:
		return e.inSession(index, &w, nil, kv.ErrInvalid)
	case foreign:
		return refResult{class: ErrNotOwner}
	case e.dropped[w.Bucket]:
		return e.inSession(index, &w, pairs, kv.ErrNoSuchStore)
	default:
		return e.inSession(index, &w, pairs, nil)
	}
}

// inSession performs a write, or refuses it if there is a refusal, if it is next in its call.
func (e *expected) inSession(index uint64, w *codec.Write, pairs []kv.Change, refusal error) refResult {
	o := w.Origin
	if o.Client == 0 {
		if w.OfPiece() || w.Kind == codec.KindCancel && refusal == nil {
			return refResult{class: kv.ErrInvalid}
		}
		return e.perform(index, w, nil, pairs, refusal)
	}
	if o.Seq <= o.Acked || o.Seq > o.Acked+codec.MaxOpenCalls {
		return refResult{class: kv.ErrInvalid}
	}
	s := e.sessions[o.Client]
	if s == nil {
		if o.Entry > 0 {
			return refResult{class: ErrOutOfOrder}
		}
		s = &refSession{calls: make(map[uint64]*refCall)}
		e.sessions[o.Client] = s
	}
	s.last = e.time
	s.index = index
	s.acked = max(s.acked, o.Acked)
	for seq := range s.calls {
		if seq <= s.acked {
			delete(s.calls, seq)
		}
	}
	c := s.calls[o.Seq]
	switch {
	case o.Seq <= s.acked:
		return refResult{class: ErrForgotten}
	case c == nil && o.Entry > 0, c != nil && int(o.Entry) > len(c.results):
		return refResult{class: ErrOutOfOrder}
	case c != nil && int(o.Entry) < len(c.results):
		r := c.results[o.Entry]
		if int(o.Entry) < c.inherited && asksForCount(w, pairs) {
			r.value = 0 // the parent reports it
		}
		return r
	case c == nil:
		c = &refCall{}
		s.calls[o.Seq] = c
	}
	if slices.ContainsFunc(c.results, func(r refResult) bool { return errors.Is(r.class, kv.ErrNoSpace) }) {
		refusal = kv.ErrNoSpace
	}
	r := e.perform(index, w, c, pairs, refusal)
	c.results = append(c.results, r)
	if w.Kind == codec.KindLastFor && r.class == nil {
		r.value = index // only the first time, unless it swaps
	}
	return r
}

// asksForCount reports whether the result of a write is a number of deleted pairs.
func asksForCount(w *codec.Write, pairs []kv.Change) bool {
	onlyDeletes := !slices.ContainsFunc(pairs, func(c kv.Change) bool { return c.Do != kv.ChangeDelete })
	return w.Err() == nil && (w.Kind == codec.KindChange && onlyDeletes || w.Kind == codec.KindSet && len(pairs) == 0)
}

func (e *expected) perform(index uint64, w *codec.Write, c *refCall, pairs []kv.Change, refusal error) refResult {
	large := w.OfPiece()
	if refusal != nil {
		if large {
			c.aside = ""
		}
		return refResult{class: refusal}
	}
	if w.Kind == codec.KindCancel {
		c.aside = ""
		return refResult{class: kv.ErrNoSpace}
	}
	if large {
		return e.large(index, w, c, pairs[0])
	}
	if w.Kind.HasKeyResults() {
		return e.updateMany(index)
	}
	if w.Kind == codec.KindChange {
		return e.change(index, w.Bucket, pairs)
	}
	for _, p := range pairs {
		name := pairName(w.Bucket, p.Key)
		switch w.Kind {
		case codec.KindSet, codec.KindSetFor:
			e.pairs[name] = refPair{string(p.Value), index, e.until(name, w.TTL)}
		case codec.KindDelete:
			delete(e.pairs, name)
		case codec.KindIncrement:
			return e.increment(index, name, w.Delta)
		case codec.KindSwap:
			return e.swap(index, name, w.Version, string(p.Value), 0)
		}
	}
	return refResult{}
}

func (e *expected) increment(index uint64, name string, delta int64) refResult {
	n := new(big.Int)
	old := e.at(name)
	if old.version != 0 {
		if _, isNumber := n.SetString(old.value, 10); !isNumber || n.String() != old.value || !n.IsInt64() {
			return refResult{class: kv.ErrInvalid}
		}
	}
	n.Add(n, big.NewInt(delta))
	if !n.IsInt64() {
		return refResult{class: kv.ErrInvalid}
	}
	e.pairs[name] = refPair{n.String(), index, old.end}
	return refResult{value: uint64(n.Int64())}
}

func (e *expected) swap(index uint64, name string, version uint64, value string, ttl time.Duration) refResult {
	if at := e.at(name).version; at != version {
		return refResult{class: kv.ErrConflict, value: at}
	}
	e.pairs[name] = refPair{value, index, e.until(name, ttl)}
	return refResult{value: index}
}

func (e *expected) change(index, bucket uint64, changes []kv.Change) refResult {
	for _, c := range changes {
		if at := e.at(pairName(bucket, c.Key)).version; c.Check && at != c.Version {
			return refResult{class: kv.ErrConflict, value: at}
		}
	}
	deleted, deletes := uint64(0), true
	for _, c := range changes {
		name := pairName(bucket, c.Key)
		old := e.at(name)
		deletes = deletes && c.Do == kv.ChangeDelete
		switch {
		case c.Do == kv.ChangeSet:
			e.pairs[name] = refPair{string(c.Value), index, e.until(name, c.TTL)}
		case old.version == 0:
		case c.Do == kv.ChangeDelete:
			delete(e.pairs, name)
			deleted++
		case c.Do == kv.ChangeTTL:
			e.pairs[name] = refPair{old.value, index, e.until(name, c.TTL)}
		}
	}
	if deletes {
		return refResult{value: deleted}
	}
	return refResult{value: index}
}

func (e *expected) large(index uint64, w *codec.Write, c *refCall, p kv.Change) refResult {
	if w.Offset == 0 {
		c.aside = ""
	}
	if w.Offset != uint64(len(c.aside)) || c.aside != "" && (c.bucket != w.Bucket || c.key != p.Key) {
		c.aside = ""
		return refResult{class: kv.ErrInvalid}
	}
	value := c.aside + string(p.Value)
	c.bucket = w.Bucket
	c.key = p.Key
	c.aside = ""
	switch {
	case w.Kind == codec.KindPiece:
		c.aside = value
		return refResult{}
	case w.Swaps:
		return e.swap(index, pairName(w.Bucket, p.Key), w.Version, value, w.TTL)
	default:
		name := pairName(w.Bucket, p.Key)
		e.pairs[name] = refPair{value, index, e.until(name, w.TTL)}
		return refResult{}
	}
}

// checkSessions compares a machine's sessions with their rows.
func checkSessions(t tb, d *Data) {
	t.Helper()
	if err := d.drain(); err != nil {
		t.Fatalf("shard %d: %v", d.shard, err)
	}
	stored, err := apply.Load(pebblerow.Scan(d.store.db), d.shard, &d.rec, d.state.Area(), false)
	if err != nil {
		t.Fatalf("shard %d: %v", d.shard, err)
	}
	loaded := apply.New(d.shard, &d.rec)
	loaded.Reset(stored)
	if got, want := describe(d.state), describe(loaded); !slices.Equal(got, want) {
		t.Fatalf("shard %d has the sessions\n%q, on disk are\n%q", d.shard, got, want)
	}
}

func describe(state *apply.State) (all []string) {
	for _, s := range state.Sessions() {
		all = append(all, fmt.Sprintf("%d: %x", s.Client, s.Append(nil)))
	}
	return all
}
