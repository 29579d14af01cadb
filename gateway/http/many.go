package httpapi

import (
	"bytes"
	"context"
	"errors"
	"strconv"

	"github.com/manykv/manykv/kv"
)

// Swap is one element of :compare-and-swap-many.
type Swap struct {
	Key     *string  `json:"key"`
	Version *uint64  `json:"if_version" doc:"Set the value only if the key has this version; 0: only if the key does not exist. It may also be a string of digits."`
	Value   *string  `json:"value,omitempty" doc:"The new value. A string is stored as its text, and any other value as JSON."`
	Base64  *string  `json:"value_base64,omitempty" doc:"The new value, given in base64."`
	TTL     *float64 `json:"ttl,omitempty" doc:"The seconds until the pair expires. The header Manykv-TTL overrides it."`
}

// Results is the response to a batch of swaps or increments.
type Results struct {
	Results []Result `json:"results" doc:"One for each element of the request, in the same order."`
}

// Result is the result of one swap or increment.
type Result struct {
	Version uint64 `json:"version,omitempty" doc:"The new version after a swap."`
	Value   *int64 `json:"value,omitempty" doc:"The sum after an increment. JavaScript rounds it beyond 2^53."`
	Text    string `json:"value_text,omitempty" doc:"The sum as a decimal string, which is always exact."`
	Code    string `json:"code,omitempty" doc:"The kind of error, if there is one: conflict for another version, invalid for a value that is not a number or would overflow. A problem's results can have other codes."`
}

// maxElements returns an upper bound for the elements of such a batch, without parsing it. The bound should be
// close: a node gives up its oldest unfinished requests when their results fill its sessions.
func maxElements(body []byte) int {
	return min(bytes.Count(body, []byte("{")), len(body)/len(`{"key":""}`))
}

func compareAndSwapMany(c *request) error {
	return writeEach(c, (*Swap).parse, func(ctx context.Context, bucket uint64, changes []kv.Change, out []Result) error {
		if c.ttl != 0 {
			for i := range changes {
				changes[i].TTL = c.ttl
			}
		}
		results, err := c.updates().CompareAndSwapMany(ctx, bucket, changes)
		for i, r := range results {
			out[i] = Result{Version: r.Version, Code: kinds[kv.CodeOf(r.Err)].code}
			c.countChanges(changes[i:i+1], r.Err)
		}
		return err
	})
}

func (q *Swap) parse() (key string, change kv.Change, err error) {
	if q.Version == nil || (q.Value == nil) == (q.Base64 == nil) {
		return "", change, errors.New("want if_version, and either value or value_base64")
	}
	return (&Change{Key: q.Key, Version: q.Version, Value: q.Value, Base64: q.Base64, TTL: q.TTL}).parse()
}

func incrementMany(c *request) error {
	return writeEach(c, (*Increment).parse, func(ctx context.Context, bucket uint64, increments []kv.Increment, out []Result) error {
		results, err := c.updates().IncrementMany(ctx, bucket, increments, c.ttl)
		for i, r := range results {
			out[i] = Result{Code: kinds[kv.CodeOf(r.Err)].code}
			if r.Err == nil {
				out[i].Value, out[i].Text = &results[i].Sum, strconv.FormatInt(r.Sum, 10)
				c.countKey(increments[i].Key, true, 0)
			}
		}
		return err
	})
}

func (q *Increment) parse() (key string, increment kv.Increment, err error) {
	if q.Key == nil {
		return "", increment, errNoKey
	}
	increment = kv.Increment{Key: *q.Key, Delta: 1}
	if q.Delta != nil {
		increment.Delta = *q.Delta
	}
	return increment.Key, increment, nil
}

// writeEach serves a batch with a result for each key. It parses all elements before it writes any.
func writeEach[Element, Item any](
	c *request,
	parse func(*Element) (key string, item Item, err error),
	write func(ctx context.Context, bucket uint64, items []Item, out []Result) error,
) error {
	b := c.body(int64(c.h.cfg.Limits.BatchBytes))
	defer b.done()
	keys, items, err := readObjects(b, c.h.cfg.Limits.BatchKeys, parse)
	if err != nil {
		return err
	}
	var results []Result // nil if the bucket cannot be opened
	err = c.inBucket(func(ctx context.Context, bucket uint64) error {
		results = make([]Result, len(items))
		return write(ctx, bucket, items, results)
	})
	if err != nil {
		p := batchProblem(err, 0, keys, len(keys), false)
		if len(p.Failed) > 0 {
			p.Results = results
		}
		return c.withoutRetry(p)
	}
	return c.ok(Results{results})
}
