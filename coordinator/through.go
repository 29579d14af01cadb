package coordinator

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
	"github.com/manykv/manykv/transport"
)

// leastAttempt is the minimum time that a node gets to answer a write before another one is asked:
// as long as a leader gets to answer a node. Asking another node does not apply the write a second
// time.
const leastAttempt = 4 * time.Second

// Through sends batches to nodes that coordinate them, for clients that cannot reach every node,
// for example through a load balancer or a port-forward. Data of shards that such a node does not
// lead takes one hop more. Through has the methods and guarantees of a Coordinator.
type Through struct {
	// Call sends a request to any node, possibly to another one each time.
	Call func(ctx context.Context, method byte, request []byte) ([]byte, error)
	// Maps provides the cluster's map: all nodes must split a write among the same shards.
	Maps *Coordinator
	// Limits are the limits of each call. Fields that are zero have their defaults.
	Limits kv.Limits
	// Tracer starts a span for each request; nil: no tracing.
	Tracer trace.Tracer

	level kv.Level // for reads
	aged  func(age time.Duration)
}

// Reading is Coordinator.Reading.
func (t *Through) Reading(level kv.Level, aged func(age time.Duration)) *Through {
	at := *t
	at.level, at.aged = level, aged
	return &at
}

func (t *Through) limits() kv.Limits { return t.Limits.WithDefaults() }

// GetMany is Coordinator.GetMany.
func (t *Through) GetMany(ctx context.Context, bucket uint64, keys []string) ([]*kv.Pair, error) {
	return withoutPartial(getPairs(ctx, t, bucket, keys))
}

// GetVersion is Coordinator.GetVersion.
func (t *Through) GetVersion(ctx context.Context, bucket uint64, key string) (value []byte, version uint64, found bool, err error) {
	return getVersion(ctx, t, bucket, key)
}

// Exists is Coordinator.Exists.
func (t *Through) Exists(ctx context.Context, bucket uint64, keys []string) ([]bool, error) {
	return withoutPartial(getExisting(ctx, t, bucket, keys))
}

// Items is Coordinator.Items.
func (t *Through) Items(ctx context.Context, bucket uint64, keys []string) ([]*kv.Item, error) {
	return withoutPartial(getItems(ctx, t, bucket, keys))
}

// List is Coordinator.List.
func (t *Through) List(ctx context.Context, bucket, cursor uint64) (keys []string, next uint64, err error) {
	p, err := t.list(ctx, &wire.BatchRequest{Op: wire.OpList, Bucket: bucket, Cursor: cursor})
	return p.Keys, p.Next, err
}

// get reads either all keys or none.
func (t *Through) get(ctx context.Context, op wire.Op, bucket uint64, keys []string, found func(i int, value []byte, stamp uint64)) error {
	return t.read(ctx, &wire.BatchRequest{Op: op, Bucket: bucket, Keys: keys}, func(d *kv.Decoder) {
		for i := range keys {
			if !d.Bool() {
				continue
			}
			var version uint64
			var value []byte
			if op != wire.OpExists {
				version, value = d.U64(), d.Bytes()
			}
			found(i, value, version)
		}
	})
}

func (t *Through) read(ctx context.Context, r *wire.BatchRequest, take func(d *kv.Decoder)) error {
	ctx, span := begin(ctx, t.Tracer, r.Op.String())
	r.Trace = span.place()
	answer, err := t.ask(ctx, r)
	span.end(err)
	if err != nil {
		return readNoAnswer(err)
	}
	d := wire.NewDecoder(answer)
	code, detail := wire.DecodeFailure(d)
	if d.Err() == nil && code != kv.CodeOK {
		return readError(code, detail)
	}
	take(d)
	if err := d.Finish(); err != nil {
		return fmt.Errorf("%w: the answer: %w", kv.ErrUnavailable, err)
	}
	return nil
}

// ask sends a read to a node, with its level and filter if the node supports them.
func (t *Through) ask(ctx context.Context, r *wire.BatchRequest) (answer []byte, err error) {
	request := r.Append(nil)
	if !r.Filter.IsZero() {
		filtered := wire.FilteredRequest{Level: t.level, Method: wire.MethodBatch, Filter: r.Filter, Inner: request}
		if answer, err = t.callRead(ctx, wire.MethodList, filtered.Append(nil)); !lacksMethod(err) {
			return t.takeAge(answer, err)
		}
		r.Filter = wire.Filter{} // the node returns all keys
	}
	if t.level == kv.Linearizable {
		return t.callRead(ctx, wire.MethodBatch, request)
	}
	if answer, err = t.callRead(ctx, wire.MethodRead, wire.AppendRead(t.level, wire.MethodBatch, request)); lacksMethod(err) {
		return t.callRead(ctx, wire.MethodBatch, request)
	}
	return t.takeAge(answer, err)
}

// callRead sends a request that changes nothing, and resends it if the connection to the node ends.
func (t *Through) callRead(ctx context.Context, method byte, request []byte) ([]byte, error) {
	for backoff := (backoff{pause: firstBackoff}); ; {
		answer, err := t.Call(ctx, method, request)
		if !errors.Is(err, transport.ErrLost) || errors.Is(err, transport.ErrClosed) || ctx.Err() != nil || !backoff.wait(ctx, true) {
			return answer, err
		}
	}
}

// takeAge removes the age from an answer and passes it to aged.
func (t *Through) takeAge(answer []byte, err error) ([]byte, error) {
	if err != nil {
		return nil, err
	}
	age, answer, err := wire.DecodeAge(answer)
	if err == nil && t.aged != nil {
		t.aged(age)
	}
	return answer, err
}

// execute sends a call to one node after the other until the outcome of each key is known, or until
// nothing was started and nothing will be.
func (t *Through) execute(ctx context.Context, w *call) error {
	backoff := backoff{pause: firstBackoff}
	var refused error // why no more may be started
	if w.resolveOnly {
		refused = errNotBegun
	}
	for busy := 0; ; {
		if w.pastRetryWindow() {
			return errPastRetryWindow
		}
		w.resolveOnly = refused != nil
		err := t.write(ctx, w)
		if !slices.ContainsFunc(w.known, func(s wire.State) bool { return !s.Final() }) {
			w.short = w.onlyRemoves() && (err != nil || w.resolveOnly) // the count is complete only if one answer covers all keys
			return err
		}
		switch {
		case errors.Is(err, kv.ErrAccessDenied), errors.Is(err, transport.ErrClosed):
			return err
		case errors.Is(err, kv.ErrBusy):
			if busy++; busy > busyRetries {
				refused = err
			}
		case errors.Is(err, kv.ErrNoSpace), !errors.Is(err, kv.ErrUnavailable) && !errors.Is(err, kv.ErrUnknown):
			refused = err
		}
		if refused != nil && !slices.Contains(w.known, wire.InDoubt) {
			return refused
		}
		t.Maps.RefreshSoon() // the write may have been split by an outdated map
		if !backoff.wait(ctx, false) {
			if refused != nil && !errors.Is(refused, errNotBegun) {
				err = refused
			}
			return w.timeUp(ctx, err)
		}
	}
}

// encode encodes the request of a call. It encodes the call again only if no node can have received
// it.
func (t *Through) encode(ctx context.Context, w *call) error {
	by, err := t.Maps.table(ctx)
	if err != nil || w.Layout == by.layout || !w.neverSent() {
		return err
	}
	w.Layout = by.layout
	w.request = w.Append(nil)
	w.bytes = len(w.request)
	return nil
}

// write sends a call to a node.
func (t *Through) write(ctx context.Context, w *call) error {
	if err := t.encode(ctx, w); err != nil {
		return err
	}
	request := w.request
	if w.resolveOnly {
		request = wire.WithKnown(request, w.known)
	}
	attempt, done := oneAttempt(ctx)
	defer done()
	attempt, span := begin(attempt, t.Tracer, w.Op.String(), attribute.Int("manykv.keys", w.size))
	answer, err := t.Call(attempt, wire.MethodBatch, wire.AppendTrace(slices.Clip(request), span.place()))
	span.end(err)
	if err == nil {
		return w.takeAnswer(answer)
	}
	if lacksOperation(w.Op, err) {
		return fmt.Errorf("%w: %w", kv.ErrInvalid, err)
	}
	if sentOutcome(w.Op, err) != kv.OutcomeNotApplied {
		w.noteAll(wire.InDoubt)
	}
	return noAnswer(err, kv.ErrUnknown)
}

// oneAttempt gives an attempt half of the remaining time. The other half is for another node, in
// case the first one hangs.
func oneAttempt(ctx context.Context) (context.Context, context.CancelFunc) {
	most := leastAttempt
	if at, ok := ctx.Deadline(); ok {
		most = max(most, time.Until(at)/2)
	}
	return context.WithTimeout(ctx, most)
}

// newClient is Coordinator.newClient.
func (t *Through) newClient(ctx context.Context) (uint64, error) {
	for backoff := (backoff{pause: firstBackoff}); ; {
		attempt, done := oneAttempt(ctx)
		id, err := newClient(attempt, t.buckets)
		done()
		again := errors.Is(err, kv.ErrUnavailable) || errors.Is(err, kv.ErrBusy)
		if !again || errors.Is(err, transport.ErrClosed) || !backoff.wait(ctx, false) {
			return id, err
		}
	}
}

// OpenBucket is Coordinator.OpenBucket.
func (t *Through) OpenBucket(ctx context.Context, name string) (uint64, error) {
	a, err := t.buckets(ctx, wire.BucketRequest{Op: wire.BucketOpen, Name: name, ID: wire.KnowsHashTags})
	return a.ID, err
}

// FindBucket is Coordinator.FindBucket.
func (t *Through) FindBucket(ctx context.Context, name string) (uint64, error) {
	a, err := t.buckets(ctx, wire.BucketRequest{Op: wire.BucketFind, Name: name, ID: wire.KnowsHashTags})
	return a.ID, err
}

// CreateBucket is Coordinator.CreateBucket.
func (t *Through) CreateBucket(ctx context.Context, name string) error {
	_, err := t.buckets(ctx, wire.BucketRequest{Op: wire.BucketCreate, Name: name})
	return err
}

// CreateBucketWith is Coordinator.CreateBucketWith.
func (t *Through) CreateBucketWith(ctx context.Context, name string, o kv.BucketOptions) error {
	_, err := t.buckets(ctx, makeBucket(name, o))
	return err
}

// ListBuckets is Coordinator.ListBuckets.
func (t *Through) ListBuckets(ctx context.Context) ([]string, error) {
	a, err := t.buckets(ctx, wire.BucketRequest{Op: wire.BucketList})
	return a.Names, err
}

// DeleteBucket is Coordinator.DeleteBucket.
func (t *Through) DeleteBucket(ctx context.Context, name string) error {
	id, err := t.OpenBucket(ctx, name)
	if err != nil {
		return err
	}
	return deleteBucket(ctx, wire.BucketRequest{Op: wire.BucketDelete, Name: name, ID: id}, t.buckets)
}

// buckets asks a node.
func (t *Through) buckets(ctx context.Context, r wire.BucketRequest) (wire.BucketAnswer, error) {
	call := t.Call
	if !errors.Is(lostBuckets(r.Op), kv.ErrUnknown) {
		call = t.callRead
	}
	b, err := call(ctx, wire.MethodForwardBuckets, r.Append(nil))
	if err != nil {
		return wire.BucketAnswer{}, bucketsError(r.Op, noAnswer(err, lostBuckets(r.Op)))
	}
	a, err := wire.DecodeBucketAnswer(b)
	if err != nil {
		return wire.BucketAnswer{}, fmt.Errorf("%w: the answer: %w", lostBuckets(r.Op), err)
	}
	switch a.Status {
	case wire.StatusServed:
		return a, nil
	case wire.StatusRefused:
		return wire.BucketAnswer{}, refusal(a.Verdict, lostBuckets(r.Op))
	default:
		return wire.BucketAnswer{}, fmt.Errorf("%w: the answer: status %d, want served or refused", lostBuckets(r.Op), a.Status)
	}
}

// ListFiltered is Coordinator.ListFiltered.
func (t *Through) ListFiltered(ctx context.Context, bucket, cursor uint64, f wire.Filter) (wire.Page, error) {
	if err := f.Check(t.limits()); err != nil {
		return wire.Page{}, err
	}
	by, err := t.Maps.table(ctx)
	if err != nil {
		return wire.Page{}, err
	}
	r := &wire.BatchRequest{Op: wire.OpList, Bucket: bucket, Cursor: cursor, Filter: f}
	p, err := t.list(ctx, r)
	if err != nil || !r.Filter.IsZero() {
		return checkOrder(&f, p, err)
	}
	// Without a filter, or from a node that does not support filters, the page may include keys of
	// the next shards: remove them.
	end := afterSlot(by.byEpoch.GroupOf(sharding.SlotOf(cursor)).Range.Last)
	if end != 0 && (p.Next == 0 || p.Next > end) {
		p.Next = end
		p.Keys = slices.DeleteFunc(p.Keys, func(key string) bool { return sharding.HashString(bucket, key) >= end })
	}
	return checkOrder(&f, f.Apply(p), nil)
}

func (t *Through) list(ctx context.Context, r *wire.BatchRequest) (p wire.Page, err error) {
	err = t.read(ctx, r, func(d *kv.Decoder) {
		if p = wire.DecodePage(d, r.Filter); p.Next != 0 && p.Next <= r.Cursor {
			d.Fail("cursor %#x after %#x", p.Next, r.Cursor)
		}
	})
	if err != nil {
		return wire.Page{}, err
	}
	return p, nil
}
