package httpapi

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"time"

	"github.com/manykv/manykv/kv"
)

// Increment is the body of :increment, and one element of :increment-many.
type Increment struct {
	Key   *string `json:"key"`
	Delta *int64  `json:"delta,omitempty" doc:"The number to add; default 1. In JavaScript, send one beyond 2^53 as a string."`
}

// Sum is the response to :increment.
type Sum struct {
	Value int64  `json:"value" doc:"The sum. JavaScript rounds it beyond 2^53."`
	Text  string `json:"value_text" doc:"The sum as a decimal string, which is always exact."`
}

func increment(c *request) error {
	b := c.body(int64(c.h.cfg.Limits.BatchBytes))
	defer b.done()
	_, increments, err := readObjects(b, c.h.cfg.Limits.BatchKeys, (*Increment).parse)
	if err != nil {
		return err
	}
	if len(increments) != 1 {
		return fmt.Errorf("%w: the body has %d increments, want one; :increment-many takes any number", kv.ErrInvalid, len(increments))
	}
	key, delta := increments[0].Key, increments[0].Delta
	var sum int64
	err = c.inBucket(func(ctx context.Context, bucket uint64) (err error) {
		if c.ttl == 0 { // such increments can share a call
			sum, err = c.writes().Increment(ctx, bucket, key, delta)
		} else {
			sum, err = c.updates().IncrementFor(ctx, bucket, key, delta, c.ttl)
		}
		return err
	})
	if err != nil {
		return err
	}
	c.countKey(key, true, 0)
	return c.ok(Sum{Value: sum, Text: strconv.FormatInt(sum, 10)})
}

// errNoKey: a JSON object lacks the field "key".
var errNoKey = errors.New(`an object without "key"`)

// Change is one element of :change. It checks, sets or deletes a key, or sets its expiry.
type Change struct {
	Key     *string  `json:"key"`
	Version *uint64  `json:"if_version,omitempty" doc:"Make all changes only if the key has this version; 0: only if the key does not exist. It may also be a string of digits."`
	Value   *string  `json:"value,omitempty" doc:"Set this value. A string is stored as its text, and any other value as JSON."`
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
	b := c.body(int64(c.h.cfg.Limits.BatchBytes))
	defer b.done()
	_, changes, err := readObjects(b, c.h.cfg.Limits.BatchKeys, func(q *Change) (string, kv.Change, error) {
		key, change, err := q.parse()
		if change.Do == kv.ChangeSet && q.TTL == nil && !q.KeepTTL {
			change.TTL = c.ttl
		}
		return key, change, err
	})
	if err != nil {
		return err
	}
	deletes, sets := true, false
	for i := range changes {
		deletes = deletes && changes[i].Do == kv.ChangeDelete
		sets = sets || changes[i].Do == kv.ChangeSet || changes[i].Do == kv.ChangeTTL
	}
	if len(changes) == 0 {
		return c.ok(Changed{})
	}
	var result uint64
	err = c.inBucket(func(ctx context.Context, bucket uint64) (err error) {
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

func (q *Change) parse() (key string, out kv.Change, err error) {
	if q.Key == nil {
		return "", out, errNoKey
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
			return "", out, fmt.Errorf("value_base64: %w", err)
		}
	}
	if q.Delete {
		does++
		out.Do = kv.ChangeDelete
	}
	if q.TTL != nil {
		if !(*q.TTL >= 0 && *q.TTL <= kv.MaxTTL.Seconds()) {
			return "", out, fmt.Errorf("ttl %g, want seconds: 0 for no expiry, at most %.0f (100 years)", *q.TTL, kv.MaxTTL.Seconds())
		}
		if *q.TTL > 0 { // rounding must not turn it into 0, which means never
			out.TTL = max(time.Duration(*q.TTL*float64(time.Second)), time.Millisecond)
		}
		if out.Do == kv.ChangeNothing {
			out.Do = kv.ChangeTTL
		}
	}
	if q.KeepTTL {
		out.TTL = kv.KeepTTL
	}
	switch {
	case does > 1:
		return "", out, errors.New("want only one of value, value_base64 and delete")
	case out.Do == kv.ChangeNothing && !out.Check:
		return "", out, errors.New("want a value, delete, ttl or if_version")
	case q.Delete && q.TTL != nil, q.KeepTTL && (out.Do != kv.ChangeSet || q.TTL != nil):
		return "", out, errors.New("ttl needs a value or no other change, keep_ttl needs a value")
	}
	return out.Key, out, nil
}
