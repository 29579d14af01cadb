package canon

import (
	"errors"
	"fmt"

	"github.com/manykv/manykv/wasi/internal/handle"
	"github.com/manykv/manykv/wasi/internal/wit"
)

// maxHandles limits the open handles of a guest. More would indicate a leak.
const maxHandles = 10_000

// Handles are the open handles of a guest.
type Handles struct{ table handle.Table[resource] }

type resource struct {
	of     *wit.Type
	object any
}

// Dropper is a resource that is notified when the guest drops its handle.
type Dropper interface{ Drop() }

var errHandles = fmt.Errorf("too many open handles: at most %d are allowed", maxHandles)

// Add gives the guest a handle of a resource.
func (h *Handles) Add(of *wit.Type, object any) (uint32, error) {
	if object == nil {
		return 0, errors.New("the host has no such resource")
	}
	index := h.table.Add(resource{of, object}, maxHandles)
	if index == 0 {
		return 0, errHandles
	}
	return index, nil
}

// HalfFull reports whether half of the allowed handles are open.
func (h *Handles) HalfFull() bool { return h.table.Len() >= maxHandles/2 }

// get returns the resource of a handle.
func (h *Handles) get(index uint32, of *wit.Type) (any, error) {
	r := h.table.Get(index)
	if r == nil || r.of != of {
		return nil, fmt.Errorf("handle %d is no %s", index, of.Name)
	}
	return r.object, nil
}

// take removes a handle and returns its resource.
func (h *Handles) take(index uint32, of *wit.Type) (any, error) {
	object, err := h.get(index, of)
	if err == nil {
		h.table.Remove(index)
	}
	return object, err
}

// drop removes a handle and notifies its resource.
func (h *Handles) drop(index uint32, of *wit.Type) error {
	object, err := h.take(index, of)
	if d, ok := object.(Dropper); ok {
		d.Drop()
	}
	return err
}

// Close drops all handles.
func (h *Handles) Close() {
	for _, one := range h.table.All() {
		if d, ok := one.object.(Dropper); ok {
			d.Drop()
		}
	}
	*h = Handles{}
}
