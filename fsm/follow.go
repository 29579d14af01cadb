package fsm

import (
	"fmt"
	"slices"
	"sort"

	"github.com/manykv/manykv/internal/seededbug"
)

// Watch selects events of a bucket.
type Watch struct {
	Bucket   uint64
	Prefix   string // selects keys that begin with it
	After    uint64 // selects events of later entries
	Most     int    // bytes after which no events of further entries are returned; large values do not count
	KeysOnly bool   // the watcher uses neither values nor versions, so values do not count at all
}

// Follower collects the events that a watch selects, both existing and new ones.
type Follower struct {
	d     *Data
	watch Watch
	wake  func(now bool)

	found []Event
	bytes int
	until uint64 // if not 0, only events up to this index are returned

	shared    *sharedEvents
	begin     int  // where its events begin in shared.data
	hadEvents bool // shared already had events for it
}

// Follow starts to collect events. It calls wake when there are some; now is true if no more will
// follow. wake must return immediately. Follow returns ErrEventsGone if some events after
// Watch.After are no longer kept, and kv.ErrNoSuchStore if the bucket was dropped.
func (d *Data) Follow(w *Watch, wake func(now bool)) (*Follower, error) {
	if err := d.exists(w.Bucket); err != nil {
		return nil, err
	}
	f := &Follower{d: d, watch: *w, wake: wake}
	blocks, err := d.events.enter(f)
	if err != nil {
		return nil, fmt.Errorf("shard %d: %w", d.shard, err)
	}
	for _, b := range blocks {
		if err := f.find(b.data); err != nil {
			d.events.leave(f)
			return nil, err
		}
	}
	if len(f.found) > 0 || f.hadEvents {
		wake(f.until != 0)
	} else {
		d.events.extendShared(f)
	}
	return f, nil
}

// End returns the events and the index after which the next watch continues. Unless the watch is
// for keys only, it omits values that their own entry overwrote. It must be called once.
func (f *Follower) End() (events []Event, next uint64, err error) {
	added, next := f.d.events.leave(f)
	if err := f.find(added); err != nil {
		return nil, 0, err
	}
	if f.until != 0 {
		next = f.until
	}
	next = max(next, f.watch.After) // this replica may lag behind the one that returned After
	if !f.watch.KeysOnly && !seededbug.On(seededbug.VersionShared) {
		f.found = withoutOverwritten(f.found)
	}
	if seededbug.On(seededbug.EventsReversed) {
		slices.Reverse(f.found)
	}
	return f.found, next, nil
}

// withoutOverwritten removes, in place, each value whose key has a later event in the same entry. No
// reader sees such a value, and it has no version of its own: a swap based on it would overwrite the
// later one. The events must be whole entries of one bucket.
//
// Giving each write an entry instead would slow down hot keys, and cannot divide a single command
// (decision 0021). Filtering here costs nothing while nobody watches.
func withoutOverwritten(events []Event) []Event {
	writtenBy := make(map[string]uint64) // the entry of each key's next event
	first := len(events)                 // of the events that are kept
	for i, e := range slices.Backward(events) {
		if e.Found() && writtenBy[string(e.Key)] == e.Index {
			continue
		}
		if i > 0 && events[i-1].Index == e.Index {
			writtenBy[string(e.Key)] = e.Index
		}
		first--
		events[first] = e
	}
	return events[first:]
}

// find adds the selected events of an encoded block until there are enough.
func (f *Follower) find(data []byte) error {
	w := &f.watch
	for len(data) > 0 && f.until == 0 {
		var e Event
		bucket, rest, err := e.read(data)
		if err != nil {
			return err
		}
		data = rest
		if e.Index <= w.After || bucket != w.Bucket || len(e.Key) < len(w.Prefix) || string(e.Key[:len(w.Prefix)]) != w.Prefix {
			continue
		}
		if n := len(f.found); f.bytes >= w.Most && e.Index != f.found[n-1].Index {
			f.until = f.found[n-1].Index
			return nil
		}
		f.found = append(f.found, e)
		if f.bytes += eventHead + len(e.Key); !w.KeysOnly {
			f.bytes += len(e.Value)
		}
	}
	return nil
}

// enter adds a follower and returns the blocks with existing events that it must search.
func (l *eventLog) enter(f *Follower) ([]eventBlock, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if f.watch.After < l.from && !l.watched.covers(&f.watch) {
		return nil, ErrEventsGone
	}
	if l.watched.follow(f, l.to) {
		return nil, nil
	}
	first := sort.Search(len(l.chunks), func(i int) bool { return l.chunks[i].last > f.watch.After })
	return slices.Clone(l.chunks[first:]), nil
}

// extendShared records that there are no events between the start of the watch and its shared events.
// If the response is lost, the watch asks from there again.
func (l *eventLog) extendShared(f *Follower) {
	l.mu.Lock()
	defer l.mu.Unlock()
	f.shared.since = min(f.shared.since, f.watch.After)
}

// leave removes a follower. It returns the events that were added meanwhile, and the index up to
// which they are complete.
func (l *eventLog) leave(f *Follower) (added []byte, next uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.watched.leave(f)
	if f.shared.ended {
		return f.shared.data[f.begin:], f.shared.end
	}
	return f.shared.data[f.begin:], l.to
}

// WakeFollowers wakes all followers, because another replica may be the leader now.
func (d *Data) WakeFollowers() {
	d.events.mu.Lock()
	defer d.events.mu.Unlock()
	d.events.watched.endAll(d.events.to)
}
