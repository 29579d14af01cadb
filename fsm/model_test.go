package fsm

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"pgregory.net/rapid"

	"github.com/manykv/manykv/fsm/internal/apply"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// replica is what a Raft group knows of a shard besides the machine under test: its log, and the
// position behind which the machine must never fall (flushed).
type replica struct {
	shard   sharding.Shard
	owned   sharding.Range
	log     []Entry
	flushed uint64 // position that Flush or Close made durable

	begin func() expected // the state with which the log begins, if that is a split
	base  []byte          // its stream

	unlisted bool // whether checks leave out what only rows tell
	d        *Data
}

// catchUp applies the log from some entry at or before the first one that the machine lacks, as
// raft does after a restart.
func (r *replica) catchUp(t *rapid.T) {
	at := r.d.Position().Index
	lacking := slices.IndexFunc(r.log, func(e Entry) bool { return e.Index > at })
	if lacking < 0 {
		lacking = len(r.log)
	}
	entries := r.log[rapid.IntRange(0, lacking).Draw(t, "from"):]
	want := r.upTo(at)
	for i, result := range r.d.Apply(entries) {
		var wanted refResult
		if entries[i].Index > at {
			wanted = want.apply(r.owned, entries[i])
			want.checkEvents(t, r.d)
		}
		if !wanted.is(result) {
			t.Fatalf("shard %d, entry %d: %+v, want %+v", r.shard, entries[i].Index, result, wanted)
		}
	}
}

// check compares everything the machine shows with the log up to its position.
func (r *replica) check(t *rapid.T) {
	want := r.upTo(r.d.Position().Index)
	if got := r.d.Position(); got != want.position {
		t.Fatalf("shard %d is at %+v, want %+v", r.shard, got, want.position)
	}
	if rec := r.d.rec; rec.Owns != want.owns || rec.Owns && rec.Owned != r.owned {
		t.Fatalf("shard %d owns %v (%v), want %v (%v)", r.shard, rec.Owned, rec.Owns, r.owned, want.owns)
	}
	if got := r.d.Time(); got != want.time {
		t.Fatalf("the time of shard %d is %d, want %d", r.shard, got, want.time)
	}
	for _, bucket := range modelBuckets {
		r.checkBucket(t, want, bucket)
	}
	if !r.unlisted { // reading rows moves what is buffered
		checkSessions(t, r.d)
	}
	if got := len(r.d.state.Sessions()); got != len(want.sessions) {
		t.Fatalf("shard %d has %d sessions, want %d", r.shard, got, len(want.sessions))
	}
	for client, wanted := range want.sessions {
		wanted.check(t, sessionOf(r.d, client))
	}
}

// checkBucket compares a bucket's pairs, and its keys page by page.
func (r *replica) checkBucket(t *rapid.T, want expected, bucket uint64) {
	if want.dropped[bucket] {
		_, _, err := listed(r.d, Listing{Bucket: bucket, MaxKeys: 1, MaxBytes: 1})
		if getErr := r.d.Get(bucket, modelKeys, nil); !errors.Is(getErr, kv.ErrNoSuchStore) || !errors.Is(err, kv.ErrNoSuchStore) {
			t.Fatalf("shard %d, bucket %d, which was dropped: get %v, list %v", r.shard, bucket, getErr, err)
		}
		return
	}
	var present []string
	own := slices.DeleteFunc(slices.Clone(modelKeys), func(key string) bool {
		foreign := want.owns && !r.owned.Contains(sharding.SlotOf(sharding.HashString(bucket, key)))
		if foreign {
			if err := r.d.Get(bucket, []string{key}, nil); !errors.Is(err, ErrNotOwner) {
				t.Fatalf("shard %d reads key %q of bucket %d, which is foreign: %v", r.shard, key, bucket, err)
			}
		}
		return foreign
	})
	got := look(t, r.d, bucket, own...)
	for i, key := range own {
		wanted := "-"
		if pair := want.at(pairName(bucket, key)); pair.version != 0 {
			wanted = fmt.Sprintf("%s@%d", pair.value, pair.version)
			present = append(present, key)
		}
		if got[i] != wanted {
			t.Fatalf("shard %d at %d: key %q of bucket %d is %s, want %s", r.shard, want.position.Index, key, bucket, got[i], wanted)
		}
	}
	if r.unlisted { // lists read rows, too
		return
	}
	var all []string
	for cursor, more := uint64(0), true; more; more = cursor != 0 && cursor != r.owned.Next() {
		keys, next, err := listed(r.d, Listing{Bucket: bucket, Cursor: cursor, MaxKeys: 3, MaxBytes: 100})
		if err != nil {
			t.Fatalf("shard %d, bucket %d from %x: %v", r.shard, bucket, cursor, err)
		}
		all, cursor = append(all, keys...), next
	}
	slices.Sort(all)
	if !slices.Equal(all, present) { // modelKeys are sorted
		t.Fatalf("shard %d, bucket %d lists %q, want %q", r.shard, bucket, all, present)
	}
}

// check compares a session.
func (want *refSession) check(t *rapid.T, s *apply.Session) {
	switch {
	case s == nil:
		t.Fatalf("a session is missing, want %+v", want)
	case s.Last != want.last || s.Index != want.index || s.Acked != want.acked || len(s.Calls) != len(want.calls):
		t.Fatalf("session %+v, want %+v", s, want)
	}
	for _, c := range s.Calls {
		wanted := want.calls[c.Seq]
		if wanted == nil || c.Next != uint64(len(wanted.results)) || c.PieceBytes != uint64(len(wanted.aside)) {
			t.Fatalf("call %+v, want %+v", c, wanted)
		}
		for i, r := range wanted.results {
			if got := c.Recall(uint64(i)); !r.is(got) {
				t.Fatalf("entry %d of call %d is remembered as %+v, want %+v", i, c.Seq, got, r)
			}
		}
	}
}

// restore replaces the shard by the stream of another replica, which has applied
// some of the log, and compares the hashes.
func (r *replica) restore(t *rapid.T, s *Store) {
	leader := openOn(t, vfs.NewMem())
	defer closeStore(t, leader)
	if r.base != nil {
		install(t, leader, r.shard, r.base)
	}
	d := dataOf(t, leader, r.shard)
	for rest := r.log[:rapid.IntRange(0, len(r.log)).Draw(t, "applied")]; len(rest) > 0; {
		n := rapid.IntRange(1, len(rest)).Draw(t, "cut of the log")
		d.Apply(rest[:n])
		rest = rest[n:]
	}
	stream := streamed(t, d)
	var parts []io.Reader
	for rest := stream; len(rest) > 0; {
		n := rapid.IntRange(1, len(rest)).Draw(t, "cut of the stream")
		parts = append(parts, bytes.NewReader(rest[:n]))
		rest = rest[n:]
	}
	if _, err := s.Stage(r.shard, io.MultiReader(parts...)); err != nil {
		t.Fatalf("stage: %v", err)
	}
	if err := s.Restore(r.shard); err != nil {
		t.Fatalf("restore: %v", err)
	}
	r.flushed = d.Position().Index
	if got, want := hashOf(t, r.d), hashOf(t, d); got != want {
		t.Fatalf("shard %d has hash %+v, want %+v", r.shard, got, want)
	}
	if !bytes.Equal(streamed(t, r.d), stream) {
		t.Fatalf("shard %d streams other bytes than it was restored from", r.shard)
	}
}

// TestModel applies, flushes, restores, drops, splits, restarts and crashes a store of three shards or
// more at random and compares it with Go maps. After a crash each shard must be at a position of its log,
// not before what was flushed, with exactly the state of that position.
func TestModel(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		fs := vfs.NewCrashableMem()
		// A third of it is a shard's: none, a few rows, some entries, all.
		sizes := Config{
			WriteBufferBytes: rapid.SampledFrom([]int64{1, 1500, 6000, 0}).Draw(t, "write buffer"),
			ValueCacheBytes:  rapid.SampledFrom([]int64{1, 24 << 10, 0}).Draw(t, "value cache"),
			// Too little for any filter, enough for one in each shard, enough for all.
			keyFilterBytes: rapid.SampledFrom([]int64{1, 1 << 10, 0, 0}).Draw(t, "key filters"),
		}
		s := openWith(t, fs, sizes)
		defer func() { closeStore(t, s) }()
		replicas := []*replica{
			{shard: 1, owned: sharding.Range{First: 0, Last: sharding.Slots - 1}},
			{shard: 2, owned: sharding.Range{First: 0, Last: sharding.Slots/2 - 1}},
			{shard: 3, owned: sharding.Range{First: sharding.Slots / 2, Last: sharding.Slots - 1}},
		}
		reopen := func(on *vfs.MemFS) {
			fs, s = on, openWith(t, on, sizes)
			for _, r := range replicas {
				r.d = dataOf(t, s, r.shard)
				if got := r.d.Position().Index; got < r.flushed {
					t.Fatalf("shard %d is back at %d, %d was flushed", r.shard, got, r.flushed)
				}
			}
		}
		flushed := func() {
			for _, r := range replicas {
				r.flushed = r.d.Position().Index
			}
		}
		closeStore(t, s)
		reopen(fs)
		t.Repeat(map[string]func(*rapid.T){
			"apply": func(t *rapid.T) {
				r := rapid.SampledFrom(replicas).Draw(t, "replica")
				for range rapid.IntRange(1, 6).Draw(t, "entries") {
					r.draw(t)
				}
				r.catchUp(t)
			},
			"flush": func(t *rapid.T) {
				if err := s.Flush(); err != nil {
					t.Fatalf("flush: %v", err)
				}
				flushed()
			},
			"tend": func(t *rapid.T) {
				if err := tendOnce(t.Context(), s); err != nil {
					t.Fatalf("tend: %v", err)
				}
			},
			"filter": func(t *rapid.T) {
				for _, r := range replicas {
					changeKeyFilter(t, r.d)
				}
			},
			"restore": func(t *rapid.T) {
				r := rapid.SampledFrom(replicas).Draw(t, "replica")
				r.restore(t, s)
			},
			"drop": func(t *rapid.T) {
				r := rapid.SampledFrom(replicas).Draw(t, "replica")
				if err := s.Drop(r.shard); err != nil {
					t.Fatalf("drop: %v", err)
				}
				r.flushed, r.d = 0, dataOf(t, s, r.shard)
				if r.base != nil { // its log does not begin with an empty state
					install(t, s, r.shard, r.base)
					r.flushed = r.d.Position().Index
				}
			},
			"split": func(t *rapid.T) {
				r := rapid.SampledFrom(replicas).Draw(t, "replica")
				last := r.upTo(math.MaxUint64).position
				r.log = append(r.log, Entry{Index: last.Index + 1, Term: last.Term + 1, Command: codec.AppendLead(nil, r.owned.First, r.owned.Last)})
				r.catchUp(t)
				if r.owned.First < r.owned.Last && len(replicas) < 7 {
					replicas = append(replicas, r.split(t, sharding.Shard(len(replicas)+1)))
					flushed()
				}
			},
			"restart": func(t *rapid.T) {
				next := fs
				if rapid.Bool().Draw(t, "crash") {
					next = fs.CrashClone(vfs.CrashCloneCfg{
						UnsyncedDataPercent: rapid.SampledFrom([]int{0, 50, 100}).Draw(t, "unsynced"),
						RNG:                 rand.New(rand.NewPCG(rapid.Uint64().Draw(t, "seed"), 0)),
					})
				} else {
					flushed() // Close does
				}
				closeStore(t, s)
				reopen(next)
			},
			"": func(t *rapid.T) {
				unlisted := rapid.IntRange(0, 2).Draw(t, "lists") > 0
				for _, r := range replicas {
					r.unlisted = unlisted
					r.check(t)
				}
				if !unlisted {
					checkRows(t, s)
				}
			},
		})
	})
}

// TestCutsDoNotMatter gives two stores the same entries in different calls of
// Apply: results and every row must agree.
func TestCutsDoNotMatter(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		r := &replica{shard: 1, owned: sharding.Range{First: 0, Last: sharding.Slots/2 - 1}}
		for range rapid.IntRange(1, 40).Draw(t, "entries") {
			r.draw(t)
		}
		var results [2][]string
		var rows [2][]string
		for i := range results {
			s := openOn(t, vfs.NewMem())
			d := dataOf(t, s, 1)
			for rest := r.log; len(rest) > 0; {
				n := rapid.IntRange(1, len(rest)).Draw(t, "cut")
				for _, result := range d.Apply(rest[:n]) {
					results[i] = append(results[i], fmt.Sprint(result))
				}
				rest = rest[n:]
			}
			rows[i] = dump(t, s)
			checkSessions(t, d)
			closeStore(t, s)
		}
		if !slices.Equal(results[0], results[1]) {
			t.Errorf("results differ:\n%q\n%q", results[0], results[1])
		}
		if !slices.Equal(rows[0], rows[1]) {
			t.Errorf("rows differ:\n%q\n%q", rows[0], rows[1])
		}
	})
}
