package fsm

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/manykv/manykv/fsm/internal/events"
	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/fsm/internal/rowtable"
	"github.com/manykv/manykv/internal/bucketid"
)

// DefaultEventBytes is the default size of a node's recent events.
const DefaultEventBytes = 16 << 20

// largeEvents decides which values are omitted: those of more than 1/largeEvents of the shard's
// events. They are read when the event is.
const largeEvents = 8

// ErrEventsGone means that some events after the given index are no longer kept, or that a rollback
// has undone the entry with that index. The watcher must read the pairs and continue from there.
var ErrEventsGone = errors.New("the events are gone")

// Event is a change of a pair.
type Event struct {
	Index   uint64 // the entry that made the change
	Bucket  uint64
	Key     []byte
	Pair         // the new pair; Found is false if the pair was deleted or has expired
	Large   bool // the value is omitted
	Expired bool // the pair was deleted because it had expired

	replaced bool // the value is omitted, and the same entry changes the pair again
}

// Watch selects events of a bucket.
type Watch struct {
	Bucket   uint64 // a handle
	Prefix   string // selects keys that begin with it
	After    uint64 // selects events of later entries
	Time     uint64 // the shard time at After, as TimeAt returned it; 0 if unknown
	MaxBytes int    // size after which no events of further entries are returned; large values do not count
	KeysOnly bool   // the watcher uses neither values nor versions, so values do not count at all
}

// eventShare returns the memory for one shard's events, without a backlog.
func (s *Store) eventShare() int {
	return int(max(s.cfg.EventBytes/max(1, s.machines.Load()), 2*events.ChunkBytes))
}

// addEvents records the changes of a batch. It runs after the rows are written, so whoever has received an
// event reads that change or a later one.
func (d *Data) addEvents(b *rowBatch) {
	share := d.store.eventShare()
	if !d.store.backlog.active() {
		omit := func(r *rowtable.Write) bool { return len(r.Value) > share/largeEvents }
		d.borrowForEvents(b, omit)
		batch := d.events.Begin(d.rec.Index)
		defer batch.Commit(d.eventBytes())
		b.addTo(batch, omit)
		return
	}
	// Only values that are in Pebble after the batch can be pinned.
	maxValueBytes := max(d.store.backlogBytes()/backlogValues, rowtable.MaxRowBytes)
	omit := func(r *rowtable.Write) bool {
		return len(r.Value) > maxValueBytes && len(b.dropped) == 0 && !b.commands.Split && b.isFinal(r)
	}
	omitted := b.deferred
	for i := range b.rows {
		if r := &b.rows[i]; omit(r) {
			omitted += len(r.Value)
		}
	}
	if omitted > 0 {
		d.pinValues(omitted)
	}
	d.borrowForEvents(b, omit)
	before, _ := d.events.Usage()
	func() {
		batch := d.events.Begin(d.rec.Index)
		defer batch.CommitAll(d.eventBytes())
		b.addTo(batch, omit)
	}()
	if size, _ := d.events.Usage(); size/events.ChunkBytes != before/events.ChunkBytes {
		d.store.trimBacklog()
	}
}

// isFinal reports whether a row that sets a value is the batch's last one with its key.
func (b *rowBatch) isFinal(r *rowtable.Write) bool {
	last, _ := b.find(r.Hash, r.Key)
	return len(last) > 0 && &last[0] == &r.Value[0]
}

// addTo adds an event for each pair that the batch changes. omit selects the values to leave out.
func (b *rowBatch) addTo(batch events.Batch, omit func(*rowtable.Write) bool) {
	entries := b.entries
	for i := range entries {
		batch.Mark(entries[i].Mark)
	}
	var e events.Event
	for i := range b.rows {
		for ; len(entries) > 0 && entries[0].row <= i; entries = entries[1:] {
			e.Index = entries[0].Index
		}
		r := &b.rows[i]
		e.Bucket = layout.BucketOf(r.Key)
		if e.Bucket == 0 { // the machine's own rows
			continue
		}
		e.Kind = events.Set
		e.Key = r.Key[layout.PairBytes:]
		e.Row = r.Value
		switch {
		case r.Expired:
			e.Kind = events.Expired
		case r.Value == nil:
			e.Kind = events.Deleted
		case r.HeadOnly && !b.isFinal(r): // an entry with such rows is the last of its batch
			e.Kind = events.Replaced
		case r.HeadOnly || omit(r):
			e.Kind, e.Row = events.SetLarge, r.Value[:layout.VersionBytes+layout.ExpiryBytes] // may include some of the value, which does no harm
		}
		batch.Add(&e)
	}
	for _, dropped := range b.dropped {
		batch.DropBucket(dropped.bucket)
	}
}

// FromEvents returns the index after which a new watch starts: it reports all changes that are not
// yet visible.
func (d *Data) FromEvents() uint64 { return d.events.Newest() }

// TimeAt returns the shard time at a recently applied index, or 0 if it is unknown.
func (d *Data) TimeAt(index uint64) uint64 { return d.events.TimeAt(index) }

// WakeWatchers wakes all watchers, for example because another replica may be the leader now.
func (d *Data) WakeWatchers() { d.events.WakeAll() }

// Watcher collects the events that a watch selects, both existing and new ones.
type Watcher struct {
	watch        Watch
	data         *Data
	subscription *events.Subscription

	found []Event
	bytes int    // size of found, as Watch.MaxBytes counts it
	until uint64 // the last index in found if later events were left out, otherwise 0
	err   error
}

// CheckWatch is CheckHandle for a watch, and also refuses a dropped bucket.
func (d *Data) CheckWatch(watch *Watch) error {
	return cmp.Or(d.state.Exists(bucketid.Of(watch.Bucket)), d.CheckHandle(watch.Bucket))
}

// Watch starts to collect events. It calls wake when there are some; now is true if no more will
// follow. wake must return immediately. Watch returns ErrEventsGone if some events after
// Watch.After are no longer kept or Watch.Time is from another history, and kv.ErrNoSuchStore
// if the bucket was dropped or renamed.
func (d *Data) Watch(watch *Watch, wake func(now bool)) (*Watcher, error) {
	id := bucketid.Of(watch.Bucket)
	if err := d.CheckWatch(watch); err != nil {
		return nil, err
	}
	if d.events.Contradicts(watch.After, watch.Time) {
		return nil, fmt.Errorf("shard %d: %w", d.shard, ErrEventsGone)
	}
	d.watched.Set()
	w := &Watcher{watch: *watch, data: d}
	w.subscription = d.events.Subscribe(events.Request{Bucket: id, Prefix: watch.Prefix, After: watch.After, Visit: w.add, Wake: wake})
	if w.subscription == nil {
		return nil, fmt.Errorf("shard %d: %w", d.shard, ErrEventsGone)
	}
	if d.CheckHandle(watch.Bucket) != nil { // a fence has come before the subscription, and End reports it
		wake(true)
	}
	return w, nil
}

// add collects an event, unless there are enough and it begins another entry.
func (w *Watcher) add(from events.Event) (more bool) {
	if n := len(w.found); w.bytes >= w.watch.MaxBytes && from.Index != w.found[n-1].Index {
		w.until = w.found[n-1].Index
		return false
	}
	var e Event
	e, w.err = eventOf(from)
	w.found = append(w.found, e)
	w.bytes += events.HeadBytes + len(e.Key)
	if !w.watch.KeysOnly {
		w.bytes += len(e.Value)
	}
	return w.err == nil
}

// eventOf decodes the row of an event.
func eventOf(from events.Event) (e Event, err error) {
	e = Event{Index: from.Index, Bucket: from.Bucket, Key: from.Key, Expired: from.Kind == events.Expired}
	e.replaced = from.Kind == events.Replaced
	e.Large = from.Kind == events.SetLarge || e.replaced
	if from.Kind == events.Set || e.Large {
		e.Pair, err = layout.SplitPair(from.Row)
	}
	if e.Large {
		e.Value = nil
	}
	return e, err
}

// End returns the events and the index after which the next watch continues. Unless the watch is
// for keys only, it omits values that their own entry overwrote. It must be called once.
func (w *Watcher) End() (found []Event, next uint64, err error) {
	next = w.subscription.End()
	if err := cmp.Or(w.err, w.data.CheckHandle(w.watch.Bucket)); err != nil {
		return nil, 0, err
	}
	if w.data.events.Contradicts(w.watch.After, w.watch.Time) { // the replica may have applied After only now
		return nil, 0, ErrEventsGone
	}
	if w.until != 0 {
		next = w.until
	}
	next = max(next, w.watch.After) // this replica may lag behind the one that returned After
	if !w.watch.KeysOnly {
		w.found = withoutOverwritten(w.found)
	}
	return w.found, next, nil
}

// withoutOverwritten removes, in place, each value whose key has a later event in the same entry. No
// reader sees such a value, and it has no version of its own: a swap based on it would overwrite the
// later one. The events must be whole entries of one bucket.
//
// Giving each write an entry instead would slow down hot keys, and cannot divide a single command. Filtering here costs
// nothing while nobody watches.
func withoutOverwritten(all []Event) []Event {
	writtenBy := make(map[string]uint64) // the entry of each key's next event
	first := len(all)                    // where the events that are kept begin
	for i, e := range slices.Backward(all) {
		if e.Found() && writtenBy[string(e.Key)] == e.Index {
			continue
		}
		if i > 0 && all[i-1].Index == e.Index {
			writtenBy[string(e.Key)] = e.Index
		}
		first--
		all[first] = e
	}
	return all[first:]
}
