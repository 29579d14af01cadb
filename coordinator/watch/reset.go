package watch

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/manykv/manykv/coordinator/route"
	"github.com/manykv/manykv/coordinator/scan"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/kv"
)

const (
	// presentAttempt limits each request for pairs, so that one that hangs is sent again.
	presentAttempt = 10 * time.Second
	// presentBytes is the approximate size of the pairs that are read at a time. The number of keys
	// in a request starts with firstReads and is adjusted to it.
	presentBytes = 1 << 20
	firstReads   = 8
)

// PresentReads is how a Watcher reads the existing pairs. The reads must be linearizable: older
// results may lack changes that the watcher does not report any more.
type PresentReads interface {
	ListFiltered(ctx context.Context, bucket, cursor uint64, f wire.Filter) (wire.Page, error)
	Items(ctx context.Context, bucket uint64, keys []string) ([]*kv.Item, error)
}

// Reset reports all existing pairs, between kv.EventReset and kv.EventReady, together with changes
// made meanwhile, so that nodes don't forget events before they are requested. It may report a pair
// or a change twice. While nodes are unavailable or busy, or tell returns that it is busy, it waits
// until ctx ends. A Watcher whose token is from an unfinished Reset continues that one, without
// another kv.EventReset.
func (w *Watcher) Reset(ctx context.Context, reads PresentReads, tell func(events []kv.Event) error) error {
	w.reads = firstReads
	for {
		gone, err := w.beginListing(ctx, tell)
		if !gone && err == nil {
			gone, err = w.present(ctx, reads, tell)
		}
		replaced, err := w.rebindIfRefused(ctx, err)
		if err != nil {
			return err
		}
		w.listing = listing{}
		if !gone && !replaced {
			return w.announce(kv.EventReady, tell)
		}
	}
}

// beginListing reports kv.EventReset. If the listing has begun in an earlier Watcher, it reports the changes since then:
// otherwise the positions of a caller that often stops early would grow old.
func (w *Watcher) beginListing(ctx context.Context, tell func(events []kv.Event) error) (gone bool, err error) {
	if w.listing.active {
		changes, gone, err := w.next(ctx)
		if err == nil {
			err = w.tellChanges(ctx, changes, tell)
		}
		return gone, err
	}
	if err := w.begin(ctx, true); err != nil {
		return false, err
	}
	w.listing = listing{active: true, rest: scan.Everything()}
	return false, w.announce(kv.EventReset, tell)
}

// announce reports an event without a key.
func (w *Watcher) announce(kind kv.EventKind, tell func(events []kv.Event) error) error {
	w.after = func(int) Position { return w.Position() }
	return tell([]kv.Event{{Kind: kind}})
}

func (w *Watcher) present(ctx context.Context, reads PresentReads, tell func(events []kv.Event) error) (gone bool, err error) {
	f := wire.Filter{Prefix: w.options.Prefix}
	if f.Prefix != "" || w.options.KeysOnly { // all values are read faster in the order in which they are stored
		f.Order = wire.AnyOrder
	}
	walk := w.listing.rest.Walk(func(ctx context.Context, cursor uint64, f wire.Filter) (wire.Page, error) {
		return reads.ListFiltered(ctx, w.options.Bucket, cursor, f)
	}, f)
	for !walk.Done() && !gone && err == nil {
		var page wire.Page
		err = untilServed(ctx, func(ctx context.Context) (err error) {
			page, err = walk.Next(ctx)
			return err
		})
		if err != nil {
			return false, err
		}
		restAfter := func(n int) scan.Rest { return walk.RestAfter(w.options.Bucket, &page, n) }
		if gone, err := w.presentItems(ctx, reads, page.Keys, restAfter, tell); gone || err != nil {
			return gone, err
		}
		w.listing.rest = restAfter(len(page.Keys))
		gone, err = w.tellArrived(ctx, tell)
	}
	return gone, err
}

// tellArrived reports the changes that have arrived, without waiting for any.
func (w *Watcher) tellArrived(ctx context.Context, tell func(events []kv.Event) error) (gone bool, err error) {
	changes, gone, err := w.deliver(func() ([]wire.WatchedPart, error) { return w.asks.ready(ctx) })
	if err == nil {
		err = w.tellChanges(ctx, changes, tell)
	}
	return gone, err
}

// presentItems reports the pairs of a page's keys. restAfter returns what remains to be listed after n of them.
func (w *Watcher) presentItems(
	ctx context.Context, reads PresentReads, keys []string, restAfter func(n int) scan.Rest, tell func(events []kv.Event) error,
) (gone bool, err error) {
	var room Reservation
	if w.options.Reserve != nil {
		room = w.options.Reserve()
		defer room.Close()
	}
	for done := 0; done < len(keys); {
		// Keys without values are not read again, so a later deletion must not overtake them.
		if !w.options.KeysOnly {
			if gone, err := w.tellArrived(ctx, tell); gone || err != nil {
				return gone, err
			}
		}
		some := keys[done:]
		if !w.options.KeysOnly {
			some = some[:min(w.reads, len(some))]
		}
		events, err := w.readPresent(ctx, reads, room, some)
		if errors.Is(err, kv.ErrTooLarge) && len(some) > 1 {
			w.reads = len(some) / 2
			continue
		}
		if errors.Is(err, errNoMemory) {
			if gone, err := w.await(ctx, room, tell); gone || err != nil {
				return gone, err
			}
			continue
		}
		if err == nil {
			err = w.tellPairs(ctx, events, some, func(n int) scan.Rest { return restAfter(done + n) }, tell)
		}
		if err != nil {
			return false, err
		}
		done += len(some)
	}
	return false, nil
}

// tellPairs reports the pairs of those keys that still exist.
func (w *Watcher) tellPairs(
	ctx context.Context, pairs []kv.Event, keys []string, restAfter func(n int) scan.Rest, tell func(events []kv.Event) error,
) error {
	listed := make([]int, 0, len(pairs)) // for each pair, the number of keys up to its own
	for i, key := range keys {
		if n := len(listed); n < len(pairs) && pairs[n].Key == key {
			listed = append(listed, i+1)
		}
	}
	w.after = func(i int) Position {
		return Position{delivery: w.delivered, listing: listing{active: true, rest: restAfter(listed[i])}}
	}
	if err := untilServed(ctx, func(context.Context) error { return tell(pairs) }); err != nil {
		return err
	}
	w.after, w.listing.rest = nil, restAfter(len(keys)) // after would keep the page alive
	return nil
}

// readPresent returns an event for each of the keys that exists.
func (w *Watcher) readPresent(ctx context.Context, reads PresentReads, room Reservation, keys []string) ([]kv.Event, error) {
	events := make([]kv.Event, 0, len(keys))
	if w.options.KeysOnly {
		for _, key := range keys {
			events = append(events, kv.Event{Kind: kv.EventSet, Key: key})
		}
		return events, nil
	}
	var items []*kv.Item
	err := untilServed(ctx, func(ctx context.Context) (err error) {
		fits := receive(ctx, room, func(ctx context.Context) (size int) {
			items, err = reads.Items(ctx, w.options.Bucket, keys)
			for _, item := range items {
				if item != nil {
					size += len(item.Value)
				}
			}
			return size
		})
		if !fits {
			return errNoMemory
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	size := 1
	for i, item := range items {
		if item != nil { // otherwise it was deleted meanwhile
			events = append(events, kv.Event{Kind: kv.EventSet, Key: keys[i], Item: *item})
			size += len(keys[i]) + len(item.Value)
		}
	}
	w.reads = max(1, min(2*w.reads, len(keys)*presentBytes/size))
	return events, nil
}

// untilServed repeats a request that fails temporarily.
func untilServed(ctx context.Context, request func(ctx context.Context) error) error {
	for backoff := (route.Backoff{}); ; {
		attempt, cancel := context.WithTimeout(ctx, presentAttempt)
		err := request(attempt)
		cancel()
		if err == nil || !route.Passes(err) || !backoff.Wait(ctx, false) {
			return err
		}
	}
}

// errNoMemory means that there is not enough memory for the pairs. Fewer may fit.
var errNoMemory = fmt.Errorf("%w: there is not enough memory for the values", kv.ErrTooLarge)

// errMemoryAvailable ends a wait for memory, during which the watcher receives changes.
var errMemoryAvailable = errors.New("there is memory")

// await waits until room has memory for pairs, and reports changes meanwhile.
func (w *Watcher) await(ctx context.Context, room Reservation, tell func(events []kv.Event) error) (gone bool, err error) {
	waiting, stop := context.WithCancelCause(ctx)
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		room.Wait(waiting)
		stop(errMemoryAvailable)
	}()
	defer func() {
		stop(nil)
		<-ended
	}()
	for !gone && err == nil {
		var changes []kv.Event
		if changes, gone, err = w.next(waiting); err == nil {
			err = w.tellChanges(ctx, changes, tell)
		}
	}
	if errors.Is(context.Cause(waiting), errMemoryAvailable) && route.Passes(err) {
		err = nil
	}
	return gone, err
}

// tellChanges reports changes during a Reset, and releases their memory.
func (w *Watcher) tellChanges(ctx context.Context, changes []kv.Event, tell func(events []kv.Event) error) error {
	defer w.release()
	if len(changes) == 0 {
		return nil
	}
	return untilServed(ctx, func(context.Context) error { return tell(changes) })
}
