package httpapi

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/manykv/manykv/internal/ordinal"
	"github.com/manykv/manykv/kv"
)

// Increment is the body of :increment, and one element of :increment-many.
type Increment struct {
	Key   *string `json:"key"`
	Delta *int64  `json:"delta,omitempty" doc:"The number to add; default 1."`
}

// Sum is the response to :increment.
type Sum struct {
	Value int64 `json:"value"`
}

func increment(c *request) error {
	var q Increment
	if err := c.decode(&q); err != nil {
		return err
	}
	key, n, err := q.parse()
	if err != nil {
		return err
	}
	var sum int64
	err = c.inBucket(func(ctx context.Context, bucket uint64) (err error) {
		sum, err = c.writes().Increment(ctx, bucket, key, n.Delta)
		return err
	})
	if err != nil {
		return err
	}
	c.countKey(key, true, 0)
	return c.ok(Sum{sum})
}

// errNoKey: a JSON object lacks the field "key".
var errNoKey = fmt.Errorf(`%w: an object without "key"`, kv.ErrInvalid)

// decode reads a body that is a single JSON value.
func (c *request) decode(into any) error {
	b := c.body(int64(c.h.cfg.Limits.BatchBytes))
	defer b.done()
	in, err := b.open()
	if err != nil {
		return err
	}
	return in.decode(into)
}

// Change is one element of :change. It checks, sets or deletes a key, or sets its expiry.
type Change struct {
	Key     *string  `json:"key"`
	Version *uint64  `json:"if_version,omitempty" doc:"Make all changes only if the key has this version; 0: only if the key does not exist."`
	Value   *string  `json:"value,omitempty" doc:"Set this value."`
	Base64  *string  `json:"value_base64,omitempty" doc:"Set this value, given in base64."`
	Delete  bool     `json:"delete,omitempty" doc:"Delete the key, if it exists."`
	TTL     *float64 `json:"ttl,omitempty" doc:"Seconds until the pair expires; 0: never. Without a value, the key keeps its value."`
	KeepTTL bool     `json:"keep_ttl,omitempty" doc:"With a value: keep the pair's current expiry."`
}

// Changed is the response to :change.
type Changed struct {
	Version uint64 `json:"version,omitempty" doc:"The new version of the keys that were set."`
	Deleted int    `json:"deleted,omitempty" doc:"If all changes delete keys: how many of the keys existed."`
}

// change applies several changes atomically.
func change(c *request) error {
	var asked []Change
	if err := c.decode(&asked); err != nil {
		return err
	}
	changes := make([]kv.Change, len(asked))
	deletes, sets := true, false
	for i := range asked {
		var err error
		if changes[i], err = asked[i].parse(); err != nil {
			return ordinal.Wrap(err, "change", i, len(asked))
		}
		deletes = deletes && changes[i].Do == kv.ChangeDelete
		sets = sets || changes[i].Do == kv.ChangeSet || changes[i].Do == kv.ChangeTTL
	}
	if len(changes) == 0 {
		return c.ok(Changed{})
	}
	var result uint64
	err := c.inBucket(func(ctx context.Context, bucket uint64) (err error) {
		result, err = c.changes().Change(ctx, bucket, changes)
		return err
	})
	c.countChanges(changes, err)
	switch {
	case errors.Is(err, kv.ErrConflict):
		return newProblem(http.StatusPreconditionFailed, "conflict", "nothing was changed: %v", err)
	case err != nil:
		return err
	case deletes:
		return c.ok(Changed{Deleted: int(result)})
	case sets:
		return c.ok(Changed{Version: result})
	default: // the result is a version that no key has
		return c.ok(Changed{})
	}
}

func (q *Change) parse() (out kv.Change, err error) {
	if q.Key == nil {
		return out, errNoKey
	}
	out = kv.Change{Key: *q.Key}
	if q.Version != nil {
		out.Check, out.Version = true, *q.Version
	}
	does := 0
	if q.Value != nil {
		does++
		out.Do, out.Value = kv.ChangeSet, []byte(*q.Value)
	}
	if q.Base64 != nil {
		does++
		out.Do = kv.ChangeSet
		if out.Value, err = base64.StdEncoding.DecodeString(*q.Base64); err != nil {
			return out, fmt.Errorf("%w: value_base64: %w", kv.ErrInvalid, err)
		}
	}
	if q.Delete {
		does++
		out.Do = kv.ChangeDelete
	}
	if q.TTL != nil {
		if !(*q.TTL >= 0 && *q.TTL <= kv.MaxTTL.Seconds()) {
			return out, fmt.Errorf("%w: ttl %g, want seconds: 0 for no expiry, at most %.0f (100 years)", kv.ErrInvalid, *q.TTL, kv.MaxTTL.Seconds())
		}
		out.TTL = time.Duration(*q.TTL * float64(time.Second))
		if out.Do == kv.ChangeNothing {
			out.Do = kv.ChangeTTL
		}
	}
	if q.KeepTTL {
		out.TTL = kv.KeepTTL
	}
	switch {
	case does > 1:
		return out, fmt.Errorf("%w: want only one of value, value_base64 and delete", kv.ErrInvalid)
	case out.Do == kv.ChangeNothing && !out.Check:
		return out, fmt.Errorf("%w: want a value, delete, ttl or if_version", kv.ErrInvalid)
	case q.Delete && q.TTL != nil, q.KeepTTL && (out.Do != kv.ChangeSet || q.TTL != nil):
		return out, fmt.Errorf("%w: ttl needs a value or no other change, keep_ttl needs a value", kv.ErrInvalid)
	}
	return out, nil
}
