package wasi

import (
	"cmp"
	"errors"
	"fmt"
	"strconv"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/kv"
)

// The functions of the interface store. Each lifts its arguments, calls the bucket and writes the answer. The guest
// receives a returned error as its result.

// maxIdentifier is longer than any bucket name.
const maxIdentifier = 4 << 10

var (
	errHandles  = fmt.Errorf("%w: too many open handles, at most %d are allowed", kv.ErrTooLarge, maxHandles)
	errHeldKeys = fmt.Errorf("%w: too many open cas handles, their keys may have at most %d bytes", kv.ErrTooLarge, maxHeldKeys)
	errReadOnly = fmt.Errorf("%w: the bucket was opened for reading only", kv.ErrAccessDenied)
)

func open(c *call) error {
	id, err := c.name(0, "an identifier", maxIdentifier)
	if err != nil {
		return err
	}
	g, err := c.in.policy(c.ctx, id)
	if err != nil {
		return err
	}
	return c.own(resource{kind: resourceBucket, grant: g})
}

// own returns a new handle to the guest.
func (c *call) own(r resource) error {
	if r.kind == resourceCas && !c.in.handles.roomForKey(r.swap.key) {
		c.in.limits.reached(fmt.Sprintf("%d bytes of keys in the cas handles of an instance", maxHeldKeys), "")
		return errHeldKeys
	}
	index := c.in.handles.put(r)
	if index == 0 {
		c.in.limits.reached(fmt.Sprintf("%d open buckets and cas handles of an instance", maxHandles), "")
		return errHandles
	}
	c.answer.word(4, index)
	return nil
}

func dropBucket(c *call) error {
	c.take(resourceBucket)
	return nil
}

// keyed returns the bucket in the first argument, and the key in the second and third. It refuses writes to a read-only
// bucket.
func (c *call) keyed(write bool) (g Grant, key string, err error) {
	g, c.keys = c.grant(), 1
	key, err = c.name(1, "a key", c.limits().KeyBytes)
	if write && g.ReadOnly {
		err = errReadOnly
	}
	return g, key, err
}

func get(c *call) error {
	g, key, err := c.keyed(false)
	if err != nil {
		return err
	}
	value, found, err := g.Bucket.Get(c.ctx, key)
	if err == nil && found {
		c.answer.some(4, value)
	}
	return err
}

func set(c *call) error {
	g, key, keyErr := c.keyed(true)
	value, valueErr := c.value(3) // traps even if the key is refused
	if err := cmp.Or(keyErr, valueErr); err != nil {
		return err
	}
	return g.Bucket.Set(c.ctx, key, value)
}

func remove(c *call) error {
	g, key, err := c.keyed(true)
	if err != nil {
		return err
	}
	return g.Bucket.Delete(c.ctx, key)
}

func exists(c *call) error {
	g, key, err := c.keyed(false)
	if err != nil {
		return err
	}
	found, err := g.Bucket.Exists(c.ctx, key)
	if err == nil && found {
		c.answer.byte(4, 1)
	}
	return err
}

// listNumbered is list-keys in draft, where the cursor is an option<u64>.
func listNumbered(c *call) error {
	g, cursor := c.grant(), uint64(0)
	if c.present(1) {
		cursor = c.args[2]
	}
	keys, next, err := g.Bucket.ListKeys(c.ctx, cursor)
	if err != nil {
		return err
	}
	c.listed(8, keys)
	if next != 0 {
		c.answer.byte(16, 1)
		c.answer.number(24, next)
	}
	return nil
}

// maxCursor is the largest number of digits in a cursor.
const maxCursor = 20

// listNamed is the list-keys of draft2, where the cursor is an option<string> with the number in decimal.
func listNamed(c *call) error {
	g, cursor := c.grant(), uint64(0)
	if c.present(1) {
		text, err := c.text(c.span(2))
		c.trap(err)
		shown := text[:min(len(text), maxCursor+1)]
		if cursor, err = strconv.ParseUint(string(shown), 10, 64); err != nil {
			return fmt.Errorf("%w: %q is not a cursor from list-keys", kv.ErrInvalid, shown)
		}
	}
	keys, next, err := g.Bucket.ListKeys(c.ctx, cursor)
	if err != nil {
		return err
	}
	c.listed(4, keys)
	if next != 0 {
		c.answer.byte(12, 1)
		c.answer.text(16, strconv.FormatUint(next, 10))
	}
	return nil
}

// maxAllKeys limits the result of get-keys, which has no pages. The host needs about 100 bytes for each key, besides the
// key itself.
const maxAllKeys = 100_000

// getKeys returns all keys of a bucket as a list<string>. Only Spin's own interface has it.
func getKeys(c *call) error {
	g := c.grant()
	size := 0
	maxBytes := c.limits().BatchBytes
	var all []string
	for cursor := uint64(0); ; {
		page, next, err := g.Bucket.ListKeys(c.ctx, cursor)
		if cursor != 0 && errors.Is(err, client.ErrBucketReplaced) { // the guest has seen none of the old keys
			all = nil
			cursor, size = 0, 0
			continue
		}
		if err != nil {
			return err
		}
		for _, key := range page {
			size += len(key)
		}
		if len(all)+len(page) > maxAllKeys || size > maxBytes {
			c.in.limits.reached(fmt.Sprintf("%d keys and %d bytes in the result of get-keys", maxAllKeys, maxBytes), "")
			return fmt.Errorf("%w: get-keys returns at most %d keys and %d bytes; list-keys of wasi:keyvalue returns any number in pages",
				kv.ErrTooLarge, maxAllKeys, maxBytes)
		}
		all = append(all, page...)
		if next == 0 {
			c.listed(4, all)
			return nil
		}
		cursor = next
	}
}

// listed writes a list<string> at an offset of the answer.
func (c *call) listed(at int, keys []string) {
	from := c.answer.list(at, len(keys), stringBytes)
	for i, key := range keys {
		c.answer.text(from+i*stringBytes, key)
	}
	c.keys = uint64(len(keys))
}
