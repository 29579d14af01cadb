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

	"github.com/manykv/manykv/internal/records"
	"github.com/manykv/manykv/kv"
)

// Pair is a pair to set, in the format of `manykv export`.
type Pair struct {
	Key string `json:"key"`
	records.Content
	TTL float64 `json:"ttl,omitempty" doc:"The seconds until the pair expires."`
	// Expires is an alternative to TTL.
	Expires *time.Time `json:"expires,omitempty" doc:"When the pair expires, instead of ttl."`
}

// Written is the response to a batch of writes that was applied completely.
type Written struct {
	Applied int  `json:"applied" doc:"How many keys were written: all except expired pairs."`
	Expired int  `json:"expired,omitempty" doc:"For set-many: how many pairs were skipped because they had already expired."`
	Removed *int `json:"removed,omitempty" doc:"For delete-many: how many of the keys existed."`
}

// groupBytes is the size at which a group of pairs is written while the rest is still arriving.
const groupBytes = 4 << 20

// setMany writes pairs in groups, until one fails. If the body is no larger than a batch, it checks all
// pairs before it writes any. Otherwise, or if the size is unknown, it writes them as they arrive.
func setMany(c *request) error {
	ttl, err := parseTTL(c.r.Header.Get(ttlHeader))
	if err != nil {
		return err
	}
	b := c.body(maxStream)
	defer b.done()
	var in io.Reader
	if in, err = b.open(); err != nil {
		return err
	}
	g := group{c: c, ttl: ttl}
	if size := c.r.ContentLength; size > 0 && size <= int64(c.h.cfg.Limits.BatchBytes) {
		if g.whole, err = io.ReadAll(in); err != nil {
			return g.problem(err)
		}
		in = bytes.NewReader(g.whole)
	}
	for record, err := range g.pairs(in) {
		if err == nil {
			err = g.add(&record)
		}
		if err != nil {
			return g.problem(err)
		}
		if len(g.changes) == 0 && g.whole == nil {
			b.done()
		}
	}
	g.counted = true
	if err := g.write(); err != nil {
		return g.problem(err)
	}
	return c.ok(Written{Applied: g.applied, Expired: g.expired})
}

// maxStream limits the body of a set-many that is not held in memory: 1 TiB.
const maxStream = 1 << 40

// group is a group of pairs that are written together.
type group struct {
	c       *request
	ttl     time.Duration // TTL of all pairs; 0: each has its own
	changes []kv.Change
	own     bool // some pairs have a TTL or a type of their own
	bytes   int

	// The state of the whole request:
	whole   []byte // the body, if it is in memory; as pairs, it would take several times its share of the budget
	total   int    // pairs that have been read
	counted bool   // total includes all pairs
	applied int
	expired int
}

// pairs yields the pairs of a body, each with an error if it exceeds a limit. Other errors end the pairs.
func (g *group) pairs(in io.Reader) iter.Seq2[records.Record, error] {
	return func(yield func(records.Record, error) bool) {
		n := 0
		for record, err := range records.Pairs(in, records.Options{Format: records.NDJSON, NoFlags: true, IgnoreExpiry: g.ttl != 0}) {
			if err != nil {
				yield(record, asInvalid(err))
				return
			}
			n++
			g.total = max(g.total, n)
			if err = g.c.h.cfg.Limits.CheckPairs([]kv.Pair{record.Pair}); err != nil {
				err = fmt.Errorf("line %d: %w", record.Line, err)
			}
			if !yield(record, err) {
				return
			}
		}
	}
}

// checkAll counts the pairs of a body that is in memory, and returns the first error among them. A body that
// fits into one group does not need it, and is parsed only once.
func (g *group) checkAll() (first error) {
	if g.whole == nil || g.counted {
		return nil
	}
	g.counted = true
	for record, err := range g.pairs(bytes.NewReader(g.whole)) {
		first = cmp.Or(first, err)
		if record.Line == 0 { // the rest cannot be parsed
			g.counted = false
		}
	}
	return first
}

// problem describes the error that has ended the request.
func (g *group) problem(err error) *Problem {
	_ = g.checkAll() // only to count
	p := batchProblem(err, g.applied, g.keys(), g.total-g.expired, !g.counted)
	p.Expired = g.expired
	return p
}

// add adds a pair, unless it has already expired.
func (g *group) add(r *records.Record) error {
	limits := &g.c.h.cfg.Limits
	change := r.Change()
	change.TTL, g.own = g.ttl, g.own || r.Type != kv.TypeString
	if !r.Expiry.IsZero() {
		g.own = true
		if change.TTL = time.Until(r.Expiry); change.TTL <= 0 {
			g.expired++
			return nil
		}
	}
	g.changes = append(g.changes, change)
	g.bytes += len(r.Key) + len(r.Value)
	if len(g.changes) < limits.BatchKeys && g.bytes < min(groupBytes, limits.BatchBytes-limits.KeyBytes-limits.ValueBytes) {
		return nil
	}
	if err := g.checkAll(); err != nil {
		return err
	}
	return g.write()
}

// write writes the collected pairs.
func (g *group) write() error {
	if len(g.changes) == 0 {
		return nil
	}
	err := g.c.inBucket(func(ctx context.Context, bucket uint64) error {
		if g.own {
			return g.c.h.cfg.Store.Change.ChangeMany(ctx, bucket, g.changes)
		}
		pairs := make([]kv.Pair, len(g.changes))
		for i := range g.changes {
			pairs[i] = kv.Pair{Key: g.changes[i].Key, Value: g.changes[i].Value}
		}
		return g.c.h.cfg.Store.Write.SetManyFor(ctx, bucket, pairs, g.ttl)
	})
	if err != nil {
		return err
	}
	g.applied += len(g.changes)
	clear(g.changes)
	g.changes, g.bytes, g.own = g.changes[:0], 0, false
	return nil
}

func (g *group) keys() []string {
	keys := make([]string, len(g.changes))
	for i := range g.changes {
		keys[i] = g.changes[i].Key
	}
	return keys
}

// deleteMany deletes keys, after checking all of them.
func deleteMany(c *request) error {
	b := c.body(int64(c.h.cfg.Limits.BatchBytes))
	defer b.done()
	keys, err := b.keys()
	if err != nil {
		return err
	}
	done, removed := 0, 0
	for some := range slices.Chunk(keys, c.h.cfg.Limits.BatchKeys) {
		err := c.inBucket(func(ctx context.Context, bucket uint64) error {
			n, err := c.h.cfg.Store.Write.Remove(ctx, bucket, some)
			removed += n
			return err
		})
		if err != nil {
			return batchProblem(err, done, some, len(keys), false)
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
	p.Applied, p.NotApplied, p.Unknown, p.Unread = &applied, new(total-applied-unknown), &unknown, unread
	rest := ""
	if unread {
		rest = ", and the rest of the body was not read"
	}
	p.Detail = fmt.Sprintf("%d applied, %d not applied, %d unknown%s: %s", applied, *p.NotApplied, unknown, rest, p.Detail)
	return &p
}
