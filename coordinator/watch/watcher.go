package watch

import (
	"context"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"time"

	"github.com/manykv/manykv/coordinator/names"
	"github.com/manykv/manykv/coordinator/route"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/bucketid"
	"github.com/manykv/manykv/internal/cause"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

const (
	// watchWait is how long a node waits for an event before it answers without one: long enough to
	// cost little, short enough to notice a leader that is cut off.
	watchWait = 5 * time.Second
	// maxAnswerBytes is the maximum size of an answer's events, unless those of a single log entry need
	// more.
	maxAnswerBytes = 1 << 20
)

// Options selects the events of a Watcher.
type Options struct {
	Bucket uint64 // a handle; ignored if Ref is set
	// Ref makes the Watcher rebind when its bucket is replaced: Next reports that events are gone, and Reset
	// continues with the new contents. Without it, the watch ends with kv.ErrNoSuchStore.
	Ref      *names.Ref
	Prefix   string // prefix of the keys
	KeysOnly bool   // events have keys, but no values, versions or TTLs
	Token    string // another Watcher's token, from which to resume; "": changes after Begin was called
	// Reserve returns the memory for the answer to a request. Large answers wait for it, and hold
	// it until their events have been delivered. nil: answers need no reservation.
	Reserve func() Reservation
}

// Watcher reports the changes in a bucket. Only one goroutine at a time may use it.
type Watcher struct {
	options     Options
	path        path
	reads       int              // how many pairs Reset reads at a time
	delivered   []wire.WatchPart // the positions after the events that the caller has received
	deliveredOf uint64           // the contents to which those positions belong, as bucketid.Stable returns them
	replaced    bool             // the bucket has other contents by now, so only Reset or Begin can continue

	// Between calls, these fields belong to the goroutine that reads ahead (readahead.go).
	parts []wire.WatchPart // by shard, beginning with shard 1
	asks  *requests
	ahead readAhead
}

// Service watches the shards' leaders, for its own process and for callers of its node. It is safe for
// concurrent use.
type Service struct {
	router *route.Router
	limits kv.Limits
	saved  savedPositions
}

// New returns a Service that finds leaders with a router.
func New(router *route.Router, limits kv.Limits) *Service {
	return &Service{router: router, limits: limits}
}

// Watch returns a Watcher, which must be closed.
func (c *Service) Watch(ctx context.Context, o Options) (*Watcher, error) {
	return newWatcher(ctx, c, c.limits, o)
}

// Through is Service.Watch for a client that lets a node coordinate its requests.
func Through(ctx context.Context, call route.AnyNode, router *route.Router, limits kv.Limits, o Options) (*Watcher, error) {
	return newWatcher(ctx, &through{call, router}, limits, o)
}

func newWatcher(ctx context.Context, path path, limits kv.Limits, o Options) (*Watcher, error) {
	if err := limits.CheckKey(o.Prefix); err != nil {
		return nil, fmt.Errorf("the prefix of keys: %w", err)
	}
	t, err := path.maps().Table(ctx)
	if err != nil {
		return nil, err
	}
	m := t.Map
	w := &Watcher{options: o, path: path, parts: fromNow(m)}
	w.useNewestHandle()
	if o.Token != "" {
		of, after, err := decodeToken(o.Token)
		if err == nil {
			err = w.matchToken(ctx, of)
		}
		if w.replaced {
			w.ask(m)
			w.delivered, w.deliveredOf = after, of
			return w, nil
		}
		if err == nil && len(after) > len(m.Groups) { // another process has a newer map
			path.maps().Refresh(ctx)
			m = path.maps().Map()
		}
		if err == nil {
			w.parts, err = resume(m, after)
		}
		if err != nil {
			return nil, err
		}
	}
	w.ask(m)
	w.markDelivered()
	return w, nil
}

// ask requests all parts again.
func (w *Watcher) ask(m *sharding.Map) {
	if w.asks != nil {
		w.asks.stop()
	}
	w.asks = newRequests(context.Background(), w.path, &wire.WatchRequest{
		Bucket: w.options.Bucket, Prefix: w.options.Prefix, KeysOnly: w.options.KeysOnly, Timed: true,
		Wait: watchWait, Most: maxAnswerBytes, Parts: begun(m, w.parts),
	})
	w.asks.reserve = w.options.Reserve
}

// Close ends the requests in progress.
func (w *Watcher) Close() {
	w.stopReadAhead()
	w.asks.stop()
}

// markDelivered moves the token to the current positions.
func (w *Watcher) markDelivered() {
	w.delivered = append(w.delivered[:0], w.parts...)
	w.deliveredOf = bucketid.Stable(w.options.Bucket)
}

// Begin selects all changes from now on, whatever the Watcher returned before. It does not wait for
// shards that stay unavailable: when one is back, Next reports that events are gone.
func (w *Watcher) Begin(ctx context.Context) error { return w.begin(ctx, false) }

// begin is Begin; with all, it waits for every shard.
func (w *Watcher) begin(ctx context.Context, all bool) error {
	for {
		again, err := w.rebindIfRefused(ctx, w.beginOnce(ctx, all))
		if !again {
			return err
		}
	}
}

// beginOnce is begin for one handle.
func (w *Watcher) beginOnce(ctx context.Context, all bool) error {
	w.takeBacklog()
	w.useNewestHandle()
	m := w.path.maps().Map()
	w.parts = fromNow(m)
	w.ask(m)
	if err := w.asks.positions(ctx, w.parts, all); err != nil {
		return err
	}
	for _, p := range w.parts {
		if p.After != wire.FromNow { // the others are still being requested
			w.asks.todo = append(w.asks.todo, p)
		}
	}
	w.replaced = false
	w.markDelivered()
	defer w.startReadAhead()
	return w.asks.send(ctx) // at once, since nodes forget events
}

// Next returns the next events, or none if there are none for some seconds. Their memory is
// reserved until the next call. gone means that some events are forgotten, or that the bucket was
// replaced: call Reset, and continue.
func (w *Watcher) Next(ctx context.Context) (events []kv.Event, gone bool, err error) {
	if w.replaced {
		return nil, true, nil
	}
	events, gone, err = w.next(ctx)
	w.replaced, err = w.rebindIfRefused(ctx, err)
	return events, gone || w.replaced, err
}

// next is Next for one handle.
func (w *Watcher) next(ctx context.Context) (events []kv.Event, gone bool, err error) {
	if ctx.Err() != nil { // a slow caller may always find a backlog
		return nil, false, fmt.Errorf("%w: %w", kv.ErrUnavailable, cause.Of(ctx))
	}
	return w.deliver(func() ([]wire.WatchedPart, error) { return w.asks.next(ctx) })
}

// deliver returns the backlog or, if that is empty, the events of new answers.
func (w *Watcher) deliver(answers func() ([]wire.WatchedPart, error)) (events []kv.Event, gone bool, err error) {
	b := w.takeBacklog()
	w.upgradeHandle()
	if b.empty() {
		b.events, b.gone, b.err = w.take(answers())
	}
	if len(b.events) > 0 || b.gone { // callers ignore results that come with an error
		w.ahead.backlog.err, b.err = b.err, nil
	}
	w.markDelivered()
	w.startReadAhead()
	return b.events, b.gone, b.err
}

// take returns the events of answers, and requests more.
func (w *Watcher) take(answers []wire.WatchedPart, err error) (events []kv.Event, gone bool, _ error) {
	m := w.path.maps().Map()
	w.parts = extend(m, w.parts)
	for i := range answers {
		a := &answers[i]
		p := partOf(w.parts, a.Shard)
		if p.After == wire.FromNow { // Begin did not wait for the shard, whose changes tokens must not skip
			a.Gone = true
		}
		gone = gone || a.Gone
		if !a.Gone {
			*p = a.Position()
			events = append(events, a.Events...)
		}
		w.asks.todo = append(w.asks.todo, *p)
	}
	w.asks.todo = append(w.asks.todo, beginChildren(m, w.parts)...)
	return events, gone, err
}

// tokenVersion is the first byte of a token.
const tokenVersion = 1

// Token returns the position from which a later Watcher of the bucket resumes:
//
//	version u8 · bucket u64 · count varint · count × after varint · if any is known, count × time varint
func (w *Watcher) Token() string {
	b := binary.BigEndian.AppendUint64([]byte{tokenVersion}, w.deliveredOf)
	b = binary.AppendUvarint(b, uint64(len(w.delivered)))
	for _, p := range w.delivered {
		if p.After == wire.FromNow { // the later Watcher gets all changes, or learns that some are gone
			p.After = 0
		}
		b = binary.AppendUvarint(b, p.After)
	}
	if wire.HasTimes(w.delivered) { // only once all nodes can read such a token
		for _, p := range w.delivered {
			b = binary.AppendUvarint(b, p.Time)
		}
	}
	return base64.RawURLEncoding.EncodeToString(b)
}

// decodeToken returns the bucket and the positions of a token.
func decodeToken(token string) (bucket uint64, after []wire.WatchPart, err error) {
	b, err := base64.RawURLEncoding.DecodeString(token)
	if err != nil {
		return 0, nil, fmt.Errorf("%w: this is no token of a watch: %w", kv.ErrInvalid, err)
	}
	d := kv.NewVersioned(b, "token", tokenVersion)
	bucket = d.U64()
	after = make([]wire.WatchPart, d.Count(1))
	for i := range after {
		after[i] = wire.WatchPart{Shard: sharding.Shard(i + 1), After: d.Uvarint()}
	}
	if d.Left() > 0 {
		for i := range after {
			after[i].Time = d.Uvarint()
		}
	}
	if err := d.Finish(); err != nil {
		return 0, nil, fmt.Errorf("%w: this is no token of a watch: %w", kv.ErrInvalid, err)
	}
	return bucket, after, nil
}

// resume returns the parts of a watch that continues at the positions of a token. A token from before a
// split lacks those of the new shards.
func resume(m *sharding.Map, after []wire.WatchPart) ([]wire.WatchPart, error) {
	parts := extend(m, nil)
	if len(after) == len(parts)+1 && m.Splitting() != nil { // another node knows the child already
		return nil, errLacksShards
	}
	if n := len(after); n > len(parts) || n < m.LaneCount() {
		return nil, fmt.Errorf("%w: a token with %d shards, there are %d", kv.ErrInvalid, n, len(parts))
	}
	copy(parts, after)
	return parts, nil
}
