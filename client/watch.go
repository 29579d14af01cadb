package client

import (
	"bytes"
	"context"
	"errors"
	"iter"
	"strings"

	"github.com/manykv/manykv/coordinator/route"
	"github.com/manykv/manykv/coordinator/watch"
	"github.com/manykv/manykv/internal/cause"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/kv"
)

// WatchOptions select the events of a watch. The zero value selects all changes of a bucket from
// now on.
type WatchOptions struct {
	// Prefix selects the keys that begin with it.
	Prefix string
	// From is the token of an event from an earlier watch of the same bucket and prefix, possibly
	// in another process. The watch resumes after that event.
	From string
	// Present makes a watch without From start with all existing pairs, as after kv.EventReset.
	Present bool
	// KeysOnly omits values, versions and TTLs from events, which is cheaper if values are large.
	// Only Key is set and, for deletions, Expired.
	KeysOnly bool
	// Progress adds events of the kind kv.EventProgress. The first says that the watch has begun, so that it reports every
	// later change; with Present, kv.EventReset says that instead. Others follow about every 5 s while the nodes answer without
	// changes. Save their tokens: an old one leads to kv.EventReset, even if only other keys have changed.
	Progress bool
}

// Event is a change of a pair, or a notice about the watch itself (see kv.EventKind). Its key and
// value share no memory with other events.
type Event struct {
	kv.Event
	before, after watch.Position
}

// newEvent copies an event out of its response. Callers keep some values for long, and each would
// otherwise keep a whole response alive. The gateways only forward events, so package watch doesn't copy.
func newEvent(e kv.Event, before, after watch.Position) Event {
	e.Key, e.Value = strings.Clone(e.Key), bytes.Clone(e.Value)
	return Event{Event: e, before: before, after: after}
}

// Token returns a token for WatchOptions.From. A watch that resumes there misses no event after this one, and
// rarely repeats earlier ones. After an event between kv.EventReset and kv.EventReady, it continues with the
// remaining pairs, without another kv.EventReset. So save a token only together with the effects of all events up to it.
func (e *Event) Token() string { return e.after.Token() }

// TokenBefore returns a token for WatchOptions.From that misses neither this event nor a later one.
// Use it to resume if you could not handle the first event, and so have no earlier Token. It is empty
// for the kv.EventReset with which WatchOptions.Present starts: repeat that watch instead.
func (e *Event) TokenBefore() string { return e.before.Token() }

// Watch yields the changes of a bucket's keys until ctx ends or the caller stops. Each change of a
// key is reported at least once, and in order, even when leaders change. Changes of different keys
// may be reported in another order. Writes of a key that are applied together, such as those of one
// batch or of concurrent calls, are one change: Watch reports only the last value, which is the only
// one that can be read. So each reported value has its own version.
//
// Nodes keep a limited number of recent changes (setting event_bytes). A watcher receives
// kv.EventReset, all existing pairs and kv.EventReady if it was too slow, resumed from a token that
// is too old, had to switch to a node that was just started, or has seen changes that a
// recovery has undone. The same happens if the bucket has been replaced. After that it receives changes
// again. A program that maintains a copy must therefore handle sets, deletes and resets.
//
// The last error is that of ctx, kv.ErrNoSuchStore if the bucket was deleted or renamed, ErrClusterReplaced,
// kv.ErrInvalid for a position that the bucket cannot have, or kv.ErrAccessDenied.
// While no majority is reachable, the watch waits. If some shards are
// unavailable when a watch without From begins, it yields the changes of the others, and
// kv.EventReset when one of the missing shards is back. A client can have 1,024 watches at a
// time; further ones end at once with kv.ErrBusy.
func (b *Bucket) Watch(ctx context.Context, o WatchOptions) iter.Seq2[Event, error] {
	return func(yield func(Event, error) bool) {
		switch err := b.watch(ctx, &o, yield); {
		case errors.Is(err, errStopped):
		case ctx.Err() != nil:
			yield(Event{}, cause.Of(ctx))
		default:
			yield(Event{}, err)
		}
	}
}

// errStopped means that the caller wants no more events.
var errStopped = errors.New("stopped")

// awaitConfirmed waits for a quorum if the bucket was looked up without one.
func (b *Bucket) awaitConfirmed(ctx context.Context) error {
	for {
		_, err := b.ref.Confirm(ctx, kv.Linearizable)
		if !route.Passes(err) {
			return err
		}
		if !wait.For(ctx, retryPause) {
			return ctx.Err()
		}
	}
}

// watch yields events, and returns why it has ended.
func (b *Bucket) watch(ctx context.Context, o *WatchOptions, yield func(Event, error) bool) error {
	if !b.c.watches.TryAcquire(1) {
		return errTooManyWatches
	}
	defer b.c.watches.Release(1)
	if err := b.awaitConfirmed(ctx); err != nil {
		return err
	}
	options := watch.Options{Bucket: b.handle(), Prefix: o.Prefix, KeysOnly: o.KeysOnly, Token: o.From}
	if b.pinned == 0 {
		options.Ref = b.ref
	}
	w, err := b.conn.store.Watch(ctx, options)
	if err != nil {
		return err
	}
	defer w.Close()
	existing := b.conn.watchReads
	if b.level == kv.Leader { // a weaker level could miss a change that precedes the first event
		existing.from = b.reads
	}
	var before watch.Position
	initial := o.Present && o.From == ""
	tell := func(events []kv.Event) error {
		for i, e := range events {
			after := w.After(i)
			e.Initial, initial = initial, false
			if !yield(newEvent(e, before, after), nil) {
				return errStopped
			}
			before = after
		}
		return nil
	}
	progress := func() error {
		if now := w.Position(); o.Progress && !yield(newEvent(kv.Event{Kind: kv.EventProgress}, now, now), nil) {
			return errStopped
		}
		return nil
	}
	switch {
	case initial:
		err = w.Reset(ctx, existing, tell)
	case o.From != "":
		err = progress()
	default:
		if err = w.Begin(ctx); err == nil {
			err = progress()
		}
	}
	for err == nil {
		before = w.Position()
		var events []kv.Event
		var gone bool
		if events, gone, err = w.Next(ctx); err == nil {
			err = tell(events)
		}
		if err == nil && gone { // the position is past the missed changes, so only the reset may show it
			err = w.Reset(ctx, existing, tell)
		} else if err == nil && len(events) == 0 {
			err = progress()
		}
	}
	if b.pinned != 0 && !errors.Is(err, errStopped) {
		return b.ref.Explain(ctx, kv.Linearizable, b.handle(), err)
	}
	return err
}
