package httpapi

import (
	"context"
	"errors"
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

// setMany writes pairs in groups as they arrive, until one fails.
func setMany(c *request) error {
	ttl, err := parseTTL(c.r.Header.Get(ttlHeader))
	if err != nil {
		return err
	}
	b := c.body(maxStream)
	defer b.done()
	in, err := b.open()
	if err != nil {
		return err
	}
	g := group{c: c, ttl: ttl}
	for record, err := range records.Pairs(in, records.Options{Format: records.NDJSON, NoFlags: true, IgnoreExpiry: ttl != 0}) {
		if err == nil {
			err = g.add(&record)
		} else {
			err = asInvalid(err)
		}
		if err != nil {
			return batchProblem(err, g.applied, g.keys())
		}
		if len(g.changes) == 0 {
			b.done()
		}
	}
	if err := g.write(); err != nil {
		return batchProblem(err, g.applied, g.keys())
	}
	return c.ok(Written{Applied: g.applied, Expired: g.expired})
}

// maxStream limits the body of a set-many, which is never completely in memory: 1 TiB.
const maxStream = 1 << 40

// group is a group of pairs that are written together.
type group struct {
	c       *request
	ttl     time.Duration // of all pairs; 0: each has its own
	changes []kv.Change
	ends    bool // some pairs expire, or are hashes
	bytes   int
	applied int
	expired int
}

// add adds a pair, unless it has already expired.
func (g *group) add(r *records.Record) error {
	limits := &g.c.h.cfg.Limits
	if err := limits.CheckPairs([]kv.Pair{r.Pair}); err != nil {
		return err
	}
	change := r.Change()
	change.TTL, g.ends = g.ttl, g.ends || r.Type != kv.TypeString
	if !r.Expiry.IsZero() {
		g.ends = true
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
	return g.write()
}

// write writes the collected pairs.
func (g *group) write() error {
	if len(g.changes) == 0 {
		return nil
	}
	err := g.c.inBucket(func(ctx context.Context, bucket uint64) error {
		if g.ends {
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
	g.changes, g.bytes, g.ends = g.changes[:0], 0, false
	return nil
}

func (g *group) keys() []string {
	keys := make([]string, len(g.changes))
	for i := range g.changes {
		keys[i] = g.changes[i].Key
	}
	return keys
}

// deleteMany deletes keys.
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
			return batchProblem(err, done, some)
		}
		done += len(some)
	}
	return c.ok(Written{Applied: done, Removed: &removed})
}

// batchProblem describes a batch of which only the first keys were written: the outcome of the keys that failed next.
// The remaining keys were not touched.
func batchProblem(err error, applied int, keys []string) *Problem {
	p := *problemOf(err)
	batch, ok := errors.AsType[*kv.BatchError](err)
	if !ok || len(batch.Outcomes) != len(keys) { // no write was sent
		p.Applied = &applied
		return &p
	}
	for i, outcome := range batch.Outcomes {
		if outcome == kv.OutcomeApplied {
			applied++
		} else {
			p.Failed = append(p.Failed, Outcome{Key: keys[i], Outcome: outcome.String()})
		}
	}
	p.Applied = &applied
	return &p
}
