package wasi

import (
	"errors"
	"fmt"
	"math"

	"github.com/manykv/manykv/kv"
)

// The functions of the interface atomics.

// increment adds a 64-bit number, which is unsigned only in draft. There, a sum that is negative because other clients
// have subtracted from it is returned with its bits unchanged: the increment has been applied.
func increment(c *call) error {
	g, key, err := c.keyed(true)
	if err != nil {
		return err
	}
	delta := c.args[3]
	if delta > math.MaxInt64 && c.function.of(draft) {
		return fmt.Errorf("%w: an increment by %d, at most %d is allowed", kv.ErrInvalid, delta, int64(math.MaxInt64))
	}
	sum, err := g.Bucket.Increment(c.ctx, key, int64(delta))
	if err == nil {
		c.answer.number(8, uint64(sum))
	}
	return err
}

// expect reads a key and returns a cas that expects its current state.
func (c *call) expect(g Grant, key string) (resource, error) {
	value, version, found, err := g.Bucket.GetVersion(c.ctx, key)
	if err != nil {
		return resource{}, err
	}
	s := swap{key: key, version: version, found: found}
	if c.in.handles.room(value) {
		s.known, s.value = true, append([]byte(nil), value...)
	}
	return resource{kind: resourceCas, grant: g, swap: s}, nil
}

// casNew records the key's current version.
func casNew(c *call) error {
	g, key, err := c.keyed(false)
	if err != nil {
		return err
	}
	cas, err := c.expect(g, key)
	if err != nil {
		return err
	}
	return c.own(cas)
}

// casCurrent returns the value that the swap will replace. If the host has not kept it, it reads the key again, and
// the swap then expects the version just read.
func casCurrent(c *call) error {
	cas := c.borrow(resourceCas)
	c.keys = 1
	value := cas.swap.value
	if !cas.swap.known {
		v, version, found, err := cas.grant.Bucket.GetVersion(c.ctx, cas.swap.key)
		if err != nil {
			return err
		}
		value = v
		cas.swap.version = version
		cas.swap.found = found
	}
	if cas.swap.found {
		c.answer.some(4, value)
	}
	return nil
}

// casSwap always consumes its cas. If the key was written in the meantime, the swap fails and returns a new cas that
// expects the current state. It writes its errors itself, because their type is cas-error.
func casSwap(c *call) error {
	value, err := c.value(1)
	cas := c.take(resourceCas)
	c.keys = 1
	if cas.grant.ReadOnly {
		err = errReadOnly
	}
	if err == nil {
		_, err = cas.grant.Bucket.CompareAndSwap(c.ctx, cas.swap.key, cas.swap.version, value)
	}
	if errors.Is(err, kv.ErrConflict) && !errors.Is(err, kv.ErrUnknown) {
		var next resource
		if next, err = c.expect(cas.grant, cas.swap.key); err == nil {
			c.answer.byte(0, 1)
			c.answer.byte(4, caseCasFailed)
			c.answer.word(8, c.in.handles.put(next)) // there is room for it, because the old cas was just removed
		}
	}
	if err != nil {
		c.answer.byte(4, caseStoreError)
		c.refuse(8, err)
	}
	return nil
}

func dropCas(c *call) error {
	c.take(resourceCas)
	return nil
}
