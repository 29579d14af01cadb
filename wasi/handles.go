package wasi

import (
	"fmt"

	"github.com/manykv/manykv/wasi/internal/handle"
)

const (
	// maxHandles limits the open handles of an instance, which take about 100 bytes each. JavaScript drops handles only
	// when it collects garbage, so a guest that opens its bucket for each key needs thousands.
	maxHandles = 50_000
	// maxHeldKeys limits the total size of the keys of an instance's cas handles. The first minHandles may exceed it.
	maxHeldKeys = 4 << 20
	minHandles  = 1024
	// maxHeld limits the value that a cas keeps for `current`, and maxHeldAll the total for an instance. Larger values
	// are read again.
	maxHeld    = 16 << 10
	maxHeldAll = 1 << 20
)

// resource is the object that a handle refers to.
type resource struct {
	kind  resourceKind
	grant Grant
	swap  swap // for resourceCas
}

type resourceKind uint8

const (
	resourceBucket resourceKind = iota
	resourceCas
)

func (k resourceKind) String() string { return [...]string{"a bucket", "a cas"}[k] }

// swap is the state that a compare-and-swap expects.
type swap struct {
	key     string
	version uint64
	known   bool // value is the value of that version
	found   bool
	value   []byte
}

// handles are the open handles of an instance.
type handles struct {
	table handle.Table[resource]
	held  int // total bytes of the values kept
	keys  int // total bytes of the keys kept
}

// room reports whether there is room to keep a value.
func (h *handles) room(value []byte) bool {
	return len(value) <= maxHeld && h.held+len(value) <= maxHeldAll
}

// roomForKey reports whether there is room to keep the key of another cas.
func (h *handles) roomForKey(key string) bool {
	return h.keys+len(key) <= maxHeldKeys || h.table.Len() < minHandles
}

// halfFull reports whether the handles or their keys have reached half of their limit.
func (h *handles) halfFull() bool { return h.table.Len() >= maxHandles/2 || h.keys >= maxHeldKeys/2 }

// put returns a new handle; 0 if there are too many.
func (h *handles) put(r resource) uint32 {
	index := h.table.Add(r, maxHandles)
	if index != 0 {
		h.keys += len(r.swap.key)
		h.held += len(r.swap.value)
	}
	return index
}

// at returns the resource of a handle. If it is not of the given kind, the error is a
// trap.
func (h *handles) at(index uint32, kind resourceKind) (*resource, error) {
	r := h.table.Get(index)
	if r == nil {
		return nil, fmt.Errorf("unknown handle %d, want %v", index, kind)
	}
	if r.kind != kind {
		return nil, fmt.Errorf("handle %d is %v, want %v", index, r.kind, kind)
	}
	return r, nil
}

// take closes a handle and returns its resource.
func (h *handles) take(index uint32, kind resourceKind) (*resource, error) {
	r, err := h.at(index, kind)
	if err == nil {
		h.table.Remove(index)
		h.keys -= len(r.swap.key)
		h.held -= len(r.swap.value)
	}
	return r, err
}
