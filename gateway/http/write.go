package httpapi

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"slices"
	"time"

	"github.com/manykv/manykv/internal/chunk"
	"github.com/manykv/manykv/internal/records"
	"github.com/manykv/manykv/kv"
)

// Pair is a pair to set, in the format of `manykv export`.
type Pair struct {
	Key string `json:"key"`
	records.Content
	TTL float64 `json:"ttl,omitempty" doc:"The seconds until the pair expires."`
	// Expires is an alternative to TTL.
	Expires *time.Time `json:"expires,omitempty" doc:"When the pair expires, instead of ttl. If that has passed, the key is deleted."`
	Version *uint64    `json:"version,omitempty" doc:"Set the key only if it has this version; 0: only if it does not exist. Otherwise the status is 412."`
}

// Written is the response to a batch of writes that was applied completely.
type Written struct {
	Applied int  `json:"applied" doc:"How many keys were written: all except expired pairs."`
	Expired int  `json:"expired,omitempty" doc:"For set-many: how many keys were deleted because their pairs had already expired."`
	Removed *int `json:"removed,omitempty" doc:"For delete-many: how many of the keys existed."`
}

// fullBatchBytes is the size at which a batch of pairs is written while the rest is still arriving.
const fullBatchBytes = 4 << 20

// setMany writes pairs in batches, until one fails. If the body is within the limit for one batch, it checks all
// pairs before it writes any. Otherwise, or if the size is unknown, it writes them as they arrive.
func setMany(c *request) error {
	b := c.body(maxStream)
	defer b.done()
	in, err := b.open()
	if err != nil {
		return err
	}
	u := upload{c: c, body: b}
	if size := c.r.ContentLength; size > 0 && size <= int64(c.h.cfg.Limits.BatchBytes) {
		u.whole, err = io.ReadAll(in)
		if err != nil {
			return u.problem(err, nil)
		}
		in = bytes.NewReader(u.whole)
	}
	// A batch that is not full has room for the largest pair, so no pair is read while a batch waits to be written.
	limits := &c.h.cfg.Limits
	fullBytes := min(fullBatchBytes, limits.BatchBytes-limits.KeyBytes-limits.ValueBytes)
	if c.attempt != nil {
		fullBytes = limits.BatchBytes
		if err := cmp.Or(u.checkAll(), c.checkOneCall(u.total)); err != nil {
			return u.problem(err, nil)
		}
	}
	batches := chunk.Stream(u.changes(in), limits.BatchKeys, int64(limits.BatchBytes), int64(fullBytes), changeSize)
	for batch := range batches { //nolint:errcheck // u.changes yields no errors
		if u.invalid != nil {
			break // the pairs since the last batch are not written either
		}
		if err := u.checkAll(); err != nil {
			return u.problem(err, batch)
		}
		if err := u.write(batch); err != nil {
			return u.problem(err, batch)
		}
		if u.whole == nil {
			b.done()
		}
	}
	if u.invalid != nil {
		return u.problem(u.invalid, nil)
	}
	return c.ok(Written{Applied: u.written - u.expired, Expired: u.expired})
}

// maxStream limits the body of a set-many that is not held in memory: 1 TiB.
const maxStream = 1 << 40

// upload is the state of a set-many.
type upload struct {
	c     *request
	body  *body
	whole []byte // the body, if it is in memory; as pairs, it would take several times its share of the budget

	total   int   // pairs that have been read
	counted bool  // total includes all pairs
	written int   // pairs in the batches that were applied completely
	expired int   // keys that have been deleted because their pairs had expired
	checked bool  // a pair with a condition has been sent
	invalid error // why the body was not read to its end
}

// uploaded is a pair of a set-many.
type uploaded struct {
	records.Record
	version *uint64 // the version that its key must have, if any
}

// pairs yields the pairs of a body, each with an error if it exceeds a limit. Other errors end the pairs.
func (u *upload) pairs(in io.Reader) iter.Seq2[uploaded, error] {
	return func(yield func(uploaded, error) bool) {
		n := 0
		for e, err := range records.Elements(in, false) {
			if err != nil {
				yield(uploaded{}, u.body.explain(err))
				return
			}
			if e.Null {
				continue
			}
			record, err := u.parse(e)
			if err != nil {
				yield(uploaded{}, u.body.explain(e.Wrap(err)))
				return
			}
			n++
			u.total = max(u.total, n)
			if err = u.c.h.cfg.Limits.CheckPairs([]kv.Pair{record.Pair}); err != nil {
				err = e.Wrap(err)
			}
			if !yield(record, err) {
				return
			}
		}
	}
}

// parse returns the pair of an element, with the request's options applied.
func (u *upload) parse(e *records.Element) (pair uploaded, err error) {
	if pair.Record, err = e.Pair(); err != nil {
		return pair, err
	}
	if u.c.ttl != 0 {
		pair.Expiry = time.Time{}
	}

	if pair.version, err = u.c.versionOf(e); err != nil || !u.c.onlyIfAbsent() {
		return pair, err
	}
	if pair.version != nil && *pair.version != 0 {
		return pair, fmt.Errorf("a pair with a version requires its key to exist, which contradicts %s: *; %s", ifAbsent.name, orIgnoreVersions)
	}
	pair.version = new(uint64(0))
	return pair, nil
}

// checkAll counts the pairs of a body that is in memory, and returns the first error among them. A body that
// fits into one batch does not need it, and is parsed only once.
func (u *upload) checkAll() (first error) {
	if u.whole == nil || u.counted {
		return nil
	}
	u.counted = true
	for record, err := range u.pairs(bytes.NewReader(u.whole)) {
		first = cmp.Or(first, err)
		if record.Line == 0 { // the rest cannot be parsed
			u.counted = false
		}
	}
	return first
}

// problem describes the error that has ended the request. batch is what was about to be written, if anything.
func (u *upload) problem(err error, batch []kv.Change) *Problem {
	_ = u.checkAll() // only to count
	keys := make([]string, len(batch))
	for i := range batch {
		keys[i] = batch[i].Key
	}
	p := batchProblem(err, u.written-u.expired, keys, u.total-u.expired, !u.counted)
	p.Expired = u.expired
	if u.checked { // a repetition would conflict with its own writes
		return u.c.withoutRetry(p)
	}
	return p
}

// changes yields the changes for the pairs of a body. It yields no errors: the first one ends the pairs, and is left
// in u.invalid.
func (u *upload) changes(in io.Reader) iter.Seq2[kv.Change, error] {
	return func(yield func(kv.Change, error) bool) {
		for pair, err := range u.pairs(in) {
			if err != nil {
				u.invalid = err
				return
			}
			if !yield(u.changeOf(&pair), nil) {
				return
			}
		}
		u.counted = true
	}
}

// changeOf returns the change for a pair. One that has expired deletes its key, as it would have if it had arrived earlier.
func (u *upload) changeOf(pair *uploaded) kv.Change {
	change := pair.Change()
	switch {
	case u.hasExpired(&pair.Record):
		change = kv.Change{Key: pair.Key, Do: kv.ChangeDelete}
	case pair.Expiry.IsZero():
		change.TTL = u.c.ttl
	default:
		change.TTL = max(time.Until(pair.Expiry), time.Millisecond)
	}
	if pair.version != nil {
		change.Check, change.Version = true, *pair.version
	}
	return change
}

// hasExpired reports whether a pair has already expired. A TTL counts from now by this node's clock, so it must not be
// compared with another node's.
func (u *upload) hasExpired(record *records.Record) bool {
	return !record.Expiry.IsZero() && !record.Relative && !record.Expiry.After(u.now())
}

// now returns the time by which pairs count as expired. All attempts at a request must agree on them.
func (u *upload) now() time.Time {
	if u.c.attempt != nil {
		return u.c.attempt.Began()
	}
	return time.Now()
}

func changeSize(c kv.Change) int64 { return int64(len(c.Key) + len(c.Value)) }

// write writes a batch.
func (u *upload) write(batch []kv.Change) (err error) {
	if slices.ContainsFunc(batch, func(c kv.Change) bool { return c.Check }) {
		u.checked = true
		err = u.writeChecked(batch)
	} else {
		err = u.set(batch)
	}

	outcomes := outcomesOf(err, len(batch))
	for i := range batch {
		appliedAnyway := i < len(outcomes) && outcomes[i] == kv.OutcomeApplied
		if batch[i].Do == kv.ChangeDelete && (err == nil || appliedAnyway) {
			u.expired++
		}
	}
	if err == nil {
		u.written += len(batch)
	}
	return err
}

// outcomesOf returns the outcomes in the error of a write of n keys; nil if it has none, because nothing was sent.
func outcomesOf(err error, n int) []kv.Outcome {
	if failed, ok := errors.AsType[*kv.BatchError](err); ok && len(failed.Outcomes) == n {
		return failed.Outcomes
	}
	return nil
}

// set makes changes that have no conditions.
func (u *upload) set(batch []kv.Change) error {
	// SetManyFor is cheaper, but sets only strings, all with the same TTL.
	mixed := slices.ContainsFunc(batch, func(c kv.Change) bool {
		return c.Do != kv.ChangeSet || c.Type != kv.TypeString || c.TTL != u.c.ttl
	})
	err := u.c.inBucket(func(ctx context.Context, bucket uint64) error {
		if mixed {
			return u.c.changes().ChangeMany(ctx, bucket, batch)
		}
		pairs := make([]kv.Pair, len(batch))
		for i := range batch {
			pairs[i] = kv.Pair{Key: batch[i].Key, Value: batch[i].Value}
		}
		return u.c.writes().SetManyFor(ctx, bucket, pairs, u.c.ttl)
	})
	u.c.countChanges(batch, err)
	return err
}

// deleteMany deletes keys, after checking all of them.
func deleteMany(c *request) error {
	b := c.body(int64(c.h.cfg.Limits.BatchBytes))
	defer b.done()
	keys, err := b.keys(false)
	if err == nil {
		err = c.checkOneCall(keys.count)
	}
	if err != nil {
		return err
	}
	done, removed := 0, 0
	for some := range keys.chunks(c.h.cfg.Limits.BatchKeys) {
		err := c.inBucket(func(ctx context.Context, bucket uint64) error {
			n, err := c.writes().Remove(ctx, bucket, some)
			removed += n
			return err
		})
		if err != nil {
			return batchProblem(err, done, some, keys.count, false)
		}
		for _, key := range some {
			c.countKey(key, true, 0)
		}
		done += len(some)
	}
	return c.ok(Written{Applied: done, Removed: &removed})
}

// batchProblem accounts for all keys of a batch, of which the first were applied, the next failed with err, and the
// rest was not touched. With unread, the body may have more than total keys.
func batchProblem(err error, applied int, next []string, total int, unread bool) *Problem {
	p, unknown := *problemOf(err), 0
	if batch, ok := errors.AsType[*kv.BatchError](err); ok && len(batch.Outcomes) == len(next) { // otherwise nothing was sent
		p.Detail = problemOf(batch.Err).Detail // without the counts of one call
		for i, outcome := range batch.Outcomes {
			if outcome == kv.OutcomeApplied {
				applied++
				continue
			}
			if outcome != kv.OutcomeNotApplied {
				unknown++
			}
			p.Failed = append(p.Failed, Outcome{Key: next[i], Outcome: outcome.String()})
		}
	}
	p.Applied = &applied
	p.NotApplied = new(total - applied - unknown)
	p.Unknown = &unknown
	p.Unread = unread
	if applied+unknown == 0 { // the counts would only hide the cause
		return &p
	}
	rest := ""
	if unread {
		rest = ", and the rest of the body was not read"
	}
	p.Detail = fmt.Sprintf("%d applied, %d not applied, %d unknown%s: %s", applied, *p.NotApplied, unknown, rest, p.Detail)
	return &p
}
