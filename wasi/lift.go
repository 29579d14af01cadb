package wasi

import (
	"encoding/binary"
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/manykv/manykv/kv"
)

// Lifting reads arguments from a guest's memory. Everything returned is a copy, since the
// memory may move and the guest may change it. A guest that violates the canonical ABI
// (https://github.com/WebAssembly/component-model/blob/main/design/mvp/CanonicalABI.md)
// is stopped by a trap. Exceeding a limit is not a trap: a batch that is too large is
// answered with an error, before anything is allocated for it.

// Bytes of a list's elements.
const (
	stringBytes = 8  // u32 address, u32 length
	pairBytes   = 16 // two of them
)

// guestMemory is a view of all of a guest's memory. It is valid until the guest runs again.
type guestMemory []byte

func (c *call) memory() guestMemory {
	all, _ := c.in.memory.Read(0, c.in.memory.Size()) // cannot fail
	return all
}

// view returns n bytes without copying.
func (m guestMemory) view(ptr, n uint32) ([]byte, error) {
	end := uint64(ptr) + uint64(n)
	if end > uint64(len(m)) {
		return nil, fmt.Errorf("%d bytes at %#x are outside the memory of %d bytes", n, ptr, len(m))
	}
	return m[ptr:end:end], nil
}

// text returns a view of a string.
func (m guestMemory) text(ptr, n uint32) ([]byte, error) {
	b, err := m.view(ptr, n)
	if err == nil && !utf8.Valid(b) {
		err = fmt.Errorf("the string of %d bytes at %#x is not valid UTF-8", n, ptr)
	}
	return b, err
}

func (c *call) view(ptr, n uint32) ([]byte, error) { return c.memory().view(ptr, n) }

func (c *call) text(ptr, n uint32) ([]byte, error) { return c.memory().text(ptr, n) }

// span returns the address and the length in arguments i and i+1.
func (c *call) span(i int) (ptr, n uint32) { return uint32(c.args[i]), uint32(c.args[i+1]) }

// present reports whether the option that begins at argument i has a value.
func (c *call) present(i int) bool {
	which := uint32(c.args[i])
	if which > 1 {
		c.trap(fmt.Errorf("an option of case %d", which))
	}
	return which == 1
}

// borrow returns the resource of the handle in the first argument.
func (c *call) borrow(kind resourceKind) *resource {
	r, err := c.in.handles.at(uint32(c.args[0]), kind)
	c.trap(err)
	return r
}

// take is like borrow, but closes the handle.
func (c *call) take(kind resourceKind) *resource {
	r, err := c.in.handles.take(uint32(c.args[0]), kind)
	c.trap(err)
	return r
}

// grant returns the bucket in the first argument.
func (c *call) grant() Grant { return c.borrow(resourceBucket).grant }

func tooLarge(what string, size, limit int) error {
	return fmt.Errorf("%w: %s of %d bytes, at most %d are allowed", kv.ErrTooLarge, what, size, limit)
}

// name lifts the key or identifier of arguments i and i+1.
func (c *call) name(i int, what string, limit int) (string, error) {
	b, err := c.text(c.span(i))
	c.trap(err)
	if len(b) > limit {
		return "", tooLarge(what, len(b), limit)
	}
	return string(b), nil
}

// value lifts the list<u8> of arguments i and i+1.
func (c *call) value(i int) ([]byte, error) {
	b, err := c.view(c.span(i))
	c.trap(err)
	if limit := c.limits().ValueBytes; len(b) > limit {
		return nil, tooLarge("a value", len(b), limit)
	}
	return append([]byte{}, b...), nil
}

// word reads a u32 in a view.
func word(view []byte, at uint32) uint32 { return binary.LittleEndian.Uint32(view[at:]) }

// batch returns a view of the n keys or pairs in arguments i and i+1, and the total size of their keys and values.
// element is the size of an element.
func (c *call) batch(i int, element uint32) (view []byte, n uint32, total uint64, err error) {
	ptr, n := c.span(i)
	switch {
	case n == 0: // an empty list may have any address
		return nil, 0, 0, nil
	case ptr%4 != 0:
		c.trap(fmt.Errorf("a list at %#x, want a multiple of 4", ptr))
	case uint64(n)*uint64(element) > uint64(c.in.memory.Size()):
		c.trap(fmt.Errorf("a list of %d elements of %d bytes is larger than the memory of %d bytes", n, element, c.in.memory.Size()))
	}
	view, err = c.view(ptr, n*element)
	c.trap(err)
	c.keys = uint64(n)
	if limit := c.limits().BatchKeys; uint64(n) > uint64(limit) {
		return nil, 0, 0, fmt.Errorf("%w: a batch of %d keys, at most %d are allowed", kv.ErrTooLarge, n, limit)
	}
	for at := uint32(0); at < n*element; at += stringBytes {
		total += uint64(word(view, at+4))
	}
	if limit := c.limits().BatchBytes; total > uint64(limit) {
		return nil, 0, 0, fmt.Errorf("%w: a batch larger than the maximum of %d bytes", kv.ErrTooLarge, limit)
	}
	return view, n, total, nil
}

// keyList lifts the list<string> of arguments i and i+1.
func (c *call) keyList(i int) ([]string, error) {
	view, n, total, err := c.batch(i, stringBytes)
	if err != nil {
		return nil, err
	}
	memory := c.memory()
	var joined strings.Builder // one allocation for all
	joined.Grow(int(total))
	keys := make([]string, n)
	for at := range n {
		key, err := memory.text(word(view, stringBytes*at), word(view, stringBytes*at+4))
		if err != nil {
			c.trap(fmt.Errorf("key %d of %d: %w", at+1, n, err))
		}
		keys[at] = appendKey(&joined, key)
	}
	return keys, nil
}

// appendKey appends a key to others, and returns it as a string that shares their memory.
func appendKey(keys *strings.Builder, key []byte) string {
	keys.Write(key)
	return keys.String()[keys.Len()-len(key):]
}

// pairList lifts the list<tuple<string, list<u8>>> of arguments i and i+1.
func (c *call) pairList(i int) ([]kv.Pair, error) {
	view, n, total, err := c.batch(i, pairBytes)
	if err != nil {
		return nil, err
	}
	memory := c.memory()
	pairs := make([]kv.Pair, n)
	keyBytes := 0
	for at := range n {
		keyBytes += int(word(view, pairBytes*at+4))
	}
	var keys strings.Builder // one allocation for all keys, and one for all values
	keys.Grow(keyBytes)
	values := make([]byte, 0, int(total)-keyBytes)
	for at := range pairs {
		element := view[pairBytes*at:]
		key, err := memory.text(word(element, 0), word(element, 4))
		if err != nil {
			c.trap(fmt.Errorf("key %d of %d: %w", at+1, n, err))
		}
		value, err := memory.view(word(element, 8), word(element, 12))
		if err != nil {
			c.trap(fmt.Errorf("value %d of %d: %w", at+1, n, err))
		}
		from := len(values)
		values = append(values, value...)
		pairs[at] = kv.Pair{Key: appendKey(&keys, key), Value: values[from:len(values):len(values)]}
	}
	return pairs, nil
}
