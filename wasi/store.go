package wasi

import (
	"context"
	"fmt"
	"strconv"

	"github.com/manykv/manykv/kv"
)

// The functions of the interface store. Each lifts its arguments, calls the bucket and writes the answer. A returned
// error is a trap.

func open(c *call) error {
	id, refused, err := c.identifier(0)
	if err != nil {
		return err
	}
	var g Grant
	if refused == nil {
		g, refused = c.in.policy(c.ctx, id)
	}
	if refused != nil {
		c.refuse(4, refused)
		return nil
	}
	c.own(resource{kind: resourceBucket, grant: g})
	return nil
}

// maxIdentifier is longer than any bucket name.
const maxIdentifier = 4 << 10

// identifier lifts the identifier for `open`.
func (c *call) identifier(i int) (id string, refused, trap error) {
	b, err := c.text(uint32(c.args[i]), uint32(c.args[i+1]))
	if err != nil {
		return "", nil, err
	}
	if len(b) > maxIdentifier {
		return "", fmt.Errorf("%w: an identifier of %d bytes, at most %d are allowed", kv.ErrTooLarge, len(b), maxIdentifier), nil
	}
	return string(b), nil, nil
}

// own returns a new handle to the guest.
func (c *call) own(r resource) {
	index := c.in.handles.put(r)
	if index == 0 {
		c.refuse(4, errHandles)
		return
	}
	c.answer.word(4, index)
}

var errHandles = fmt.Errorf("%w: too many open handles, at most %d are allowed", kv.ErrTooLarge, maxHandles)

func dropBucket(c *call) error {
	_, err := c.in.handles.take(uint32(c.args[0]), resourceBucket)
	return err
}

// bucket returns the grant of the handle in the first argument.
func (c *call) bucket() (Grant, error) {
	h, err := c.in.handles.at(uint32(c.args[0]), resourceBucket)
	if err != nil {
		return Grant{}, err
	}
	return h.grant, nil
}

// keyed returns the grant in the first argument, and the key in the second and third. It refuses writes to a read-only
// bucket.
func (c *call) keyed(write bool) (g Grant, key string, refused, trap error) {
	if g, trap = c.bucket(); trap != nil {
		return g, "", nil, trap
	}
	key, refused, trap = c.key(1)
	if write && g.ReadOnly {
		refused = errReadOnly
	}
	return g, key, refused, trap
}

var errReadOnly = fmt.Errorf("%w: the bucket was opened for reading only", kv.ErrAccessDenied)

func get(c *call) error {
	g, key, refused, err := c.keyed(false)
	if err != nil {
		return err
	}
	var value []byte
	var found bool
	if refused == nil {
		value, found, refused = g.Bucket.Get(c.ctx, key)
	}
	c.option(value, found, refused)
	return nil
}

// option returns a result<option<list<u8>>, error> to the guest.
func (c *call) option(value []byte, found bool, refused error) {
	switch {
	case refused != nil:
		c.refuse(4, refused)
	case found:
		c.answer.byte(4, 1)
		c.answer.data(8, value)
	}
}

func set(c *call) error {
	g, key, refused, err := c.keyed(true)
	if err != nil {
		return err
	}
	value, tooLarge, err := c.value(3)
	if err != nil {
		return err
	}
	if refused == nil {
		refused = tooLarge
	}
	if refused == nil {
		refused = g.Bucket.Set(c.ctx, key, value)
	}
	c.unit(refused)
	return nil
}

// unit returns a result<_, error> to the guest.
func (c *call) unit(refused error) {
	if refused != nil {
		c.refuse(4, refused)
	}
}

func remove(c *call) error {
	g, key, refused, err := c.keyed(true)
	if err != nil {
		return err
	}
	if refused == nil {
		refused = g.Bucket.Delete(c.ctx, key)
	}
	c.unit(refused)
	return nil
}

func exists(c *call) error {
	g, key, refused, err := c.keyed(false)
	if err != nil {
		return err
	}
	var there bool
	if refused == nil {
		there, refused = g.Bucket.Exists(c.ctx, key)
	}
	switch {
	case refused != nil:
		c.refuse(4, refused)
	case there:
		c.answer.byte(4, 1)
	}
	return nil
}

// listNumbered is list-keys in draft, where the cursor is an option<u64>.
func listNumbered(c *call) error {
	g, err := c.bucket()
	if err != nil {
		return err
	}
	cursor := uint64(0)
	switch uint32(c.args[1]) {
	case 0:
	case 1:
		cursor = c.args[2]
	default:
		return fmt.Errorf("an option of case %d", uint32(c.args[1]))
	}
	keys, next, refused := g.Bucket.ListKeys(c.ctx, cursor)
	if refused != nil {
		c.refuse(8, refused)
		return nil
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
	g, err := c.bucket()
	if err != nil {
		return err
	}
	cursor := uint64(0)
	switch uint32(c.args[1]) {
	case 0:
	case 1:
		text, err := c.text(uint32(c.args[2]), uint32(c.args[3]))
		if err != nil {
			return err
		}
		shown := text[:min(len(text), maxCursor+1)]
		if cursor, err = strconv.ParseUint(string(shown), 10, 64); err != nil {
			c.refuse(4, fmt.Errorf("%w: %q is not a cursor from list-keys", kv.ErrInvalid, shown))
			return nil
		}
	default:
		return fmt.Errorf("an option of case %d", uint32(c.args[1]))
	}
	keys, next, refused := g.Bucket.ListKeys(c.ctx, cursor)
	if refused != nil {
		c.refuse(4, refused)
		return nil
	}
	c.listed(4, keys)
	if next != 0 {
		c.answer.byte(12, 1)
		c.answer.text(16, strconv.FormatUint(next, 10))
	}
	return nil
}

// listed writes a list<string> at an offset of the answer.
func (c *call) listed(at int, keys []string) {
	from := c.answer.list(at, len(keys), stringBytes)
	for i, key := range keys {
		c.answer.text(from+i*stringBytes, key)
	}
	c.keys = uint64(len(keys))
}

// refuse turns the answer into an error.
func (c *call) refuse(at int, err error) {
	if ctx := context.Cause(c.ctx); ctx != nil {
		err = fmt.Errorf("%w (%w)", err, ctx)
	}
	if c.spin {
		c.answer.refuseSpin(at, err)
		return
	}
	c.answer.refuse(at, err)
}
