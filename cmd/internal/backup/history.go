package backup

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/manykv/manykv/kv"
)

// Event is a line in the history of a key or a bucket.
type Event struct {
	At   time.Time
	Kind string // one of the constants below

	// For EventSet:
	Value   []byte
	Type    kv.Type
	Expires time.Time

	// For EventWrites:
	Sets    int
	Deletes int

	Until time.Time // for EventGap; zero if the gap is open
}

// The kinds of events.
const (
	EventSet            = "set"
	EventDelete         = "delete"
	EventWrites         = "writes" // all changes of a bucket in one second
	EventBucketCreated  = "bucket-created"
	EventBucketDeleted  = "bucket-deleted"
	EventBucketReplaced = "bucket-replaced"
	EventGap            = "gap" // changes may be missing, or have inexact times
)

// historyRun collects the events of a key or a bucket.
type historyRun struct {
	bucket string
	key    *string // nil selects the whole bucket
	since  Moment

	ids      map[uint64]bool // of all buckets that have had the name
	current  uint64          // of the one that has it now, or 0
	previous *Catalogue      // the last catalogue that was read, or nil
	pending  []Event         // earlier events may still follow
}

// History calls emit with the changes of a key since a time, in order. If key is nil, it counts the bucket's changes
// by the second instead. It also tells when the bucket was created, replaced or deleted, and where the archive has gaps.
func (a *Archive) History(ctx context.Context, bucket string, key *string, since time.Time, emit func(Event) error) error {
	inv, err := a.inventory(ctx)
	if err != nil {
		return err
	}
	if inv.endIsLost() {
		return inv.lastLoss().err
	}
	newest := inv.newest
	h := &historyRun{bucket: bucket, key: key, since: max(MomentOf(since), newest.Chain.keptFrom()), ids: make(map[uint64]bool)}
	first := a.segments[0]
	if s := inv.spanFrom(h.since); s != nil {
		first = s.bases[0].Segment // it has a catalogue
	}
	h.addGaps(newest.Chain)
	// A new bucket may have changes before the segment that names it, so the catalogues come first.
	for number := newest.Chain.CatalogueIn; number >= first; {
		if number, err = h.findIDs(ctx, a, number, first); err != nil {
			return err
		}
	}
	if len(h.ids) == 0 {
		if len(inv.periods) > 0 {
			h.since = max(h.since, MomentOf(inv.periods[0].From))
		}
		return fmt.Errorf("%w %q since %s", ErrNoBucket, bucket, h.since)
	}
	for r, err := range a.read(ctx, first, newest.Chain.Number) {
		if err != nil {
			return err
		}
		h.addCatalogues(r.Manifest.Catalogues)
		if err := a.eachChange(ctx, r, h.addChange); err != nil {
			return err
		}
		if err := h.flush(r.Manifest.Chain.Until.Time().Add(-time.Second), emit); err != nil {
			return err
		}
	}
	return h.flush(time.Now().Add(kv.MaxTTL), emit)
}

// findIDs notes the bucket's IDs in the catalogues of a segment, and returns the previous segment with a catalogue, or 0.
func (h *historyRun) findIDs(ctx context.Context, a *Archive, number, first uint64) (previous uint64, err error) {
	r, err := a.openSegment(ctx, number)
	if err != nil {
		return 0, err
	}
	r.Close()
	for i := range r.Manifest.Catalogues {
		if id := h.idIn(&r.Manifest.Catalogues[i]); id != 0 {
			h.ids[id] = true
		}
	}
	if number == first {
		return 0, nil
	}
	m, err := a.peek(ctx, number-1)
	if err != nil {
		return 0, err
	}
	return min(m.Chain.CatalogueIn, number-1), nil
}

func (h *historyRun) idIn(c *Catalogue) uint64 {
	if i := slices.IndexFunc(c.Buckets, func(b Bucket) bool { return b.Name == h.bucket }); i >= 0 {
		return c.Buckets[i].ID
	}
	return 0
}

func (h *historyRun) addGaps(c *Chain) {
	for _, g := range c.Gaps {
		switch {
		case g.From == 0: // before the archive began
		case g.isOpen():
			h.pending = append(h.pending, Event{At: g.From.Time(), Kind: EventGap})
		case g.To > h.since:
			h.pending = append(h.pending, Event{At: g.From.Time(), Kind: EventGap, Until: g.To.Time()})
		}
	}
}

func (h *historyRun) addCatalogues(all []Catalogue) {
	for i := range all {
		id, at := h.idIn(&all[i]), all[i].At
		switch {
		case h.previous == nil || id == h.current || at < h.since:
		case h.current != 0 && slices.ContainsFunc(h.previous.Buckets, func(b Bucket) bool { return b.ID == id }):
			h.pending = append(h.pending, Event{At: at.Time(), Kind: EventBucketReplaced})
		default:
			if h.current != 0 {
				h.pending = append(h.pending, Event{At: at.Time(), Kind: EventBucketDeleted})
			}
			if id != 0 {
				h.pending = append(h.pending, Event{At: at.Time(), Kind: EventBucketCreated})
			}
		}
		h.current, h.previous = id, &all[i]
	}
}

func (h *historyRun) addChange(c *Change) error {
	switch {
	case c.At < h.since || !h.ids[c.Bucket]:
	case h.key == nil:
		h.count(c)
	case string(c.Key) != *h.key:
	case c.Deleted:
		h.pending = append(h.pending, Event{At: c.At.Time(), Kind: EventDelete})
	default:
		h.pending = append(h.pending, Event{At: c.At.Time(), Kind: EventSet, Value: slices.Clone(c.Value), Type: c.Type, Expires: c.Expires})
	}
	return nil
}

// count adds a change to the event of its second, which has the time of the earliest one.
func (h *historyRun) count(c *Change) {
	at := c.At.Time()
	i := len(h.pending) - 1
	for i >= 0 && (h.pending[i].Kind != EventWrites || h.pending[i].At.Unix() != at.Unix()) {
		i--
	}
	if i < 0 {
		i = len(h.pending)
		h.pending = append(h.pending, Event{At: at, Kind: EventWrites})
	}
	e := &h.pending[i]
	if at.Before(e.At) {
		e.At = at
	}
	if c.Deleted {
		e.Deletes++
	} else {
		e.Sets++
	}
}

// flush emits the events before a time.
func (h *historyRun) flush(before time.Time, emit func(Event) error) error {
	slices.SortStableFunc(h.pending, func(a, b Event) int { return a.At.Compare(b.At) })
	for len(h.pending) > 0 && h.pending[0].At.Before(before) {
		if err := emit(h.pending[0]); err != nil {
			return err
		}
		h.pending = h.pending[1:]
	}
	return nil
}
