// Package handle manages the numbers with which a WebAssembly guest refers to resources of its host.
package handle

import "slices"

// Table maps handles to resources. A handle is only an index, so a wrong one finds nothing, or another resource of the
// same guest: callers must check the type. Handle 0 is never assigned.
type Table[T any] struct {
	all  []*T     // nil: unused
	free []uint32 // unused indexes; the last one is reused first
}

// Add returns a new handle for a resource, or 0 if the maximum is already open.
func (t *Table[T]) Add(resource T, maxHandles int) uint32 {
	if n := len(t.free); n > 0 {
		h := t.free[n-1]
		t.free = t.free[:n-1]
		t.all[h-1] = &resource
		return h
	}
	if len(t.all) >= maxHandles {
		return 0
	}
	t.all = append(t.all, &resource)
	return uint32(len(t.all))
}

// Get returns the resource of a handle, or nil if the handle is not open.
func (t *Table[T]) Get(h uint32) *T {
	if h == 0 || uint64(h) > uint64(len(t.all)) {
		return nil
	}
	return t.all[h-1]
}

// Remove closes a handle, which must be open.
func (t *Table[T]) Remove(h uint32) {
	t.all[h-1] = nil
	t.free = append(t.free, h)
}

// Len returns the number of open handles.
func (t *Table[T]) Len() int { return len(t.all) - len(t.free) }

// All returns the resources of all open handles.
func (t *Table[T]) All() []*T {
	return slices.DeleteFunc(slices.Clone(t.all), func(resource *T) bool { return resource == nil })
}
