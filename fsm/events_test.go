package fsm

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"pgregory.net/rapid"

	"github.com/manykv/manykv/kv"
)

// follower rebuilds a bucket's pairs with a prefix from events.
type follower struct {
	Watch
	pairs map[string]string
	gaps  int
	waits *Follower // since it caught up
}

func (f *follower) String() string { return fmt.Sprintf("%q of bucket %d", f.Prefix, f.Bucket) }

// present reads the pairs as they are now.
func (f *follower) present(t tb, d *Data) map[string]string {
	t.Helper()
	pairs := make(map[string]string)
	keys, _, err := listed(d, f.Bucket, 0, 1000, 1<<20)
	if err != nil {
		t.Fatalf("list: %v", err)
	}
	for _, key := range keys {
		if strings.HasPrefix(key, f.Prefix) {
			pairs[key] = look(t, d, f.Bucket, key)[0]
		}
	}
	return pairs
}

// eventsNow returns the events that there are.
func eventsNow(d *Data, w *Watch) (events []Event, next uint64, err error) {
	f, err := d.Follow(w, func(bool) {})
	if err != nil {
		return nil, 0, err
	}
	return f.End()
}

func (f *follower) take(d *Data) (events []Event, next uint64, err error) {
	if f.waits == nil {
		return eventsNow(d, &f.Watch)
	}
	defer func() { f.waits = nil }()
	return f.waits.End()
}

// catchUp takes events until there are none.
func (f *follower) catchUp(t tb, d *Data) {
	t.Helper()
	for {
		events, next, err := f.take(d)
		if errors.Is(err, ErrEventsGone) {
			f.gaps++
			f.After, f.pairs = d.FromEvents(), f.present(t, d)
			return
		}
		if err != nil {
			t.Fatalf("events of %v: %v", f, err)
		}
		last := f.After
		for _, e := range events {
			if e.Index < last || e.Index <= f.After || e.Index > next {
				t.Fatalf("an event of entry %d after %d, for a watch after %d that goes on after %d", e.Index, last, f.After, next)
			}
			last = e.Index
			switch key := string(e.Key); {
			case !e.Found():
				delete(f.pairs, key)
			case e.Large:
				f.pairs[key] = look(t, d, f.Bucket, key)[0]
			default:
				f.pairs[key] = fmt.Sprintf("%s@%d", e.Value, e.Version)
			}
		}
		if f.After = next; len(events) == 0 && next == d.FromEvents() { // a wait may have ended early
			f.waits, _ = d.Follow(&f.Watch, func(bool) {})
			return
		}
	}
}

// TestEventsLeadToTheState applies any commands, while followers catch up now and then. The events
// must lead to the current state, even for followers that were too late, and after a restart.
func TestEventsLeadToTheState(t *testing.T) {
	gaps := 0
	rapid.Check(t, func(t *rapid.T) {
		s := openWith(t, vfs.NewMem(), Config{WriteBufferBytes: rapid.SampledFrom([]int64{1, 6000, 0}).Draw(t, "write buffer"), EventBytes: 1})
		defer func() { closeStore(t, s) }()
		d := leading(t, s, 1)
		var followers []*follower
		for _, prefix := range []string{"", "a", "ab", "b"} {
			followers = append(followers, &follower{Watch: Watch{Bucket: 1, Prefix: prefix, After: d.FromEvents(), Most: 200}, pairs: map[string]string{}})
		}
		random := rand.New(rand.NewPCG(rapid.Uint64().Draw(t, "seed"), 0))
		size := rapid.SampledFrom([]int{10, 2000, 20_000}).Draw(t, "size of values")
		for range rapid.IntRange(1, 60).Draw(t, "rounds") {
			applyAny(t, d, random, size)
			if f := followers[random.IntN(len(followers))]; random.IntN(3) == 0 {
				f.catchUp(t, d)
			}
		}
		for _, f := range followers {
			f.catchUp(t, d)
			if want := f.present(t, d); !maps.Equal(f.pairs, want) {
				t.Fatalf("events of %v lead to %d pairs, there are %d", f, len(f.pairs), len(want))
			}
			gaps += f.gaps
		}
	})
	t.Logf("followers were too late %d times", gaps)
}

// TestOldEventsAreForgotten: asking for events that are no longer kept is an error.
func TestOldEventsAreForgotten(t *testing.T) {
	s := openWith(t, vfs.NewMem(), Config{EventBytes: 1}) // the least that a shard keeps
	defer closeStore(t, s)
	d := leading(t, s, 1)
	value := strings.Repeat("v", 1000)
	last := uint64(1)
	for ; last < 300; last++ {
		apply(t, d, set(last+1, 1, "a", value))
	}
	if _, _, err := eventsNow(d, &Watch{Bucket: 1, After: 1, Most: 1}); !errors.Is(err, ErrEventsGone) {
		t.Errorf("after %d events of 1 KB the first gives %v, want %v", last, err, ErrEventsGone)
	}
	if events, next, err := eventsNow(d, &Watch{Bucket: 1, After: last - 50, Most: 1 << 20}); err != nil || len(events) != 50 || next != last {
		t.Errorf("of the last 50 events there are %d, then after %d, %v", len(events), next, err)
	}
}

// applyAny applies some commands, in one batch or several.
func applyAny(t tb, d *Data, random *rand.Rand, size int) {
	t.Helper()
	keys := []string{"a", "ab", "abc", "b", "c"}
	key := func() string { return keys[random.IntN(len(keys))] }
	at := d.Position().Index
	var entries []Entry
	for range 1 + random.IntN(4) {
		at++
		value := []byte(strings.Repeat("v", random.IntN(size)))
		var command []byte
		switch random.IntN(6) {
		case 0:
			command = kv.AppendDelete(nil, kv.Origin{}, 1, []string{key(), key()})
		case 1:
			command = kv.AppendIncrement(nil, kv.Origin{}, 1, "c", 1)
		case 2:
			command = kv.AppendSetFor(nil, kv.Origin{}, 1, time.Millisecond, []kv.Pair{{Key: key(), Value: value}})
		case 3:
			command = kv.AppendSweep(nil, 100)
		default:
			command = kv.AppendSet(nil, kv.Origin{}, 1, []kv.Pair{{Key: key(), Value: value}, {Key: key(), Value: value}})
		}
		entries = append(entries, Entry{Index: at, Term: 1, Time: d.Time() + 2, Command: command})
	}
	at++
	entries = append(entries, Entry{Index: at, Term: 1, Time: d.Time() + 10, Command: kv.AppendSweep(nil, 100)})
	d.Apply(entries)
}

// waits is a follower, and how it was woken.
type waits struct {
	*Follower
	some, now int
}

func follow(t *testing.T, d *Data, prefix string) *waits {
	t.Helper()
	w := &waits{}
	f, err := d.Follow(&Watch{Bucket: 1, Prefix: prefix, After: d.FromEvents(), Most: 1000}, func(now bool) {
		if now {
			w.now++
		} else {
			w.some++
		}
	})
	if err != nil {
		t.Fatal(err)
	}
	w.Follower = f
	return w
}

// ends checks how a follower was woken, and which events it received.
func (w *waits) ends(t *testing.T, some, now int, next uint64, keys ...string) {
	t.Helper()
	events, at, err := w.End()
	var got []string
	for _, e := range events {
		got = append(got, fmt.Sprintf("%d %s=%s", e.Index, e.Key, e.Value))
	}
	if err != nil || w.some != some || w.now != now || at != next || !slices.Equal(got, keys) {
		t.Errorf("the follower of %q: woken %d and %d times, %q, goes on after %d, %v; want %d and %d times, %q, after %d",
			w.watch.Prefix, w.some, w.now, got, at, err, some, now, keys, next)
	}
}

// TestFollowersWait: followers are woken only by events that they select, and miss none of those
// that arrive while they wait.
func TestFollowersWait(t *testing.T) {
	s := openMem(t)
	d := leading(t, s, 1)
	all, anns := follow(t, d, ""), follow(t, d, "ann/")
	apply(t, d, set(2, 1, "bob/1", "x"))
	anns.ends(t, 0, 0, 2)
	anns, late := follow(t, d, "ann/"), follow(t, d, "")
	apply(t, d, set(3, 2, "ann/1", "x"), set(4, 1, "ann", ""))
	apply(t, d, set(5, 1, "ann/1", "y"), del(6, 1, "ann/1"))
	all.ends(t, 1, 0, 6, "2 bob/1=x", "4 ann=", "5 ann/1=y", "6 ann/1=")
	late.ends(t, 1, 0, 6, "4 ann=", "5 ann/1=y", "6 ann/1=")
	anns.ends(t, 1, 0, 6, "5 ann/1=y", "6 ann/1=")

	all = follow(t, d, "")
	d.WakeFollowers()
	all.ends(t, 0, 1, 6)

	all = follow(t, d, "")
	apply(t, d, Entry{Index: 7, Term: 1, Command: kv.AppendDrop(nil, 1)})
	all.ends(t, 0, 1, 7)
	if _, err := d.Follow(&Watch{Bucket: 1, After: 7}, nil); !errors.Is(err, kv.ErrNoSuchStore) {
		t.Errorf("events of a dropped bucket: %v", err)
	}
	if w := &d.events.watched; len(w.buckets) > 0 || w.bytes != 0 {
		t.Errorf("%d buckets are watched, with %d bytes, after one was dropped", len(w.buckets), w.bytes)
	}
}

// TestFollowersComeBack: a follower that is slow to return misses nothing, although all events of
// that time have been dropped, unless it was away for too long.
func TestFollowersComeBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := openWith(t, vfs.NewMem(), Config{EventBytes: 1})
		defer closeStore(t, s)
		d := leading(t, s, 1)
		at := uint64(1)
		outrun := func() {
			for value, end := strings.Repeat("v", 1000), at+300; at < end; at++ {
				apply(t, d, set(at+1, 1, "others/a", value))
			}
		}
		first := follow(t, d, "ann/")
		first.ends(t, 0, 0, at)
		came := at
		at++
		apply(t, d, set(at, 1, "ann/1", "x"))
		outrun()
		watch := &Watch{Bucket: 1, Prefix: "ann/", After: came, Most: 1000}
		events, next, err := eventsNow(d, watch)
		if err != nil || len(events) != 1 || string(events[0].Value) != "x" || next != at {
			t.Errorf("after a short time there are %d events, then after %d, %v; want 1, after %d", len(events), next, err, at)
		}
		time.Sleep(sharedIdleTime + time.Second)
		outrun()
		if _, _, err := eventsNow(d, watch); !errors.Is(err, ErrEventsGone) {
			t.Errorf("after a long time: %v, want %v", err, ErrEventsGone)
		}
		if w := &d.events.watched; len(w.buckets) > 0 || w.bytes != 0 {
			t.Errorf("%d buckets are watched, with %d bytes, after all have left", len(w.buckets), w.bytes)
		}
	})
}

// TestFollowersHaveEnough: a follower that is not ended gets a part of many events, and the rest after it.
func TestFollowersHaveEnough(t *testing.T) {
	s := openMem(t)
	d := leading(t, s, 1)
	w := &Watch{Bucket: 1, After: d.FromEvents(), Most: 1 << 20}
	now := false
	f, err := d.Follow(w, func(is bool) { now = now || is })
	if err != nil {
		t.Fatal(err)
	}
	value := strings.Repeat("v", 10_000)
	last := uint64(1)
	for ; !now; last++ {
		if last > 100 {
			t.Fatal("100 events of 10 KB did not wake the follower")
		}
		apply(t, d, set(last+1, 1, "a", value))
	}
	events, next, err := f.End()
	if err != nil || next != last-1 || len(events) != int(next)-1 {
		t.Errorf("%d events, then after %d, %v; want all up to %d", len(events), next, err, last-1)
	}
	w.After = next
	if events, next, err := eventsNow(d, w); err != nil || len(events) != 1 || next != last {
		t.Errorf("then %d events, after %d, %v; want the last", len(events), next, err)
	}
}
