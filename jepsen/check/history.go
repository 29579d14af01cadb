package check

import (
	"cmp"
	"math"
	"slices"
	"sync"
	"time"
)

// Kind says what an operation does with its key.
type Kind string

// The operations of a register. A swap that found another version is Conflict, which
// counts as a read.
const (
	Get       Kind = "get"
	Exists    Kind = "exists"
	Set       Kind = "set"
	Delete    Kind = "delete"
	Swap      Kind = "swap"
	Conflict  Kind = "conflict"
	Increment Kind = "increment"
)

// Reads reports whether an operation of this kind leaves its key unchanged.
func (k Kind) Reads() bool { return k == Get || k == Exists || k == Conflict }

// Never is the return time of a write of unknown outcome: it may take effect at any
// time after its call.
const Never int64 = math.MaxInt64

// Operation is the effect of a call on one of its keys, as the caller saw it. Failed reads,
// and writes that were certainly not applied, are not recorded as operations.
type Operation struct {
	Call    int64  `json:"call"` // nanoseconds since the history began
	Return  int64  `json:"return"`
	Process int    `json:"process"` // after a write of unknown outcome, the caller continues under a new number
	Batch   int    `json:"batch"`   // the call's number: operations of one call share it
	Via     string `json:"via"`     // name of the route
	Kind    Kind   `json:"kind"`
	Key     string `json:"key"`
	Value   string `json:"value,omitempty"`  // the value that was written or read, or the sum after an increment
	Found   bool   `json:"found,omitempty"`  // a read found the key, or a swap expects it to exist
	Expect  string `json:"expect,omitempty"` // the value that a swap is to replace, if Found
	Delta   int64  `json:"delta,omitempty"`
	Version uint64 `json:"version,omitempty"` // the version of Value, if the call returned it
	Why     string `json:"why,omitempty"`     // why the outcome is unknown
}

// History records the operations of all callers, on one clock. It is safe for concurrent use.
type History struct {
	began time.Time // includes a reading of the monotonic clock

	mu         sync.Mutex // guards the fields below
	operations []Operation
	processes  int
	batches    int
}

// NewHistory returns an empty history that begins now.
func NewHistory() *History { return &History{began: time.Now()} }

// Now returns the nanoseconds since the history began.
func (h *History) Now() int64 { return int64(time.Since(h.began)) }

// NewProcess returns an unused process number.
func (h *History) NewProcess() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.processes++
	return h.processes - 1 // porcupine counts from 0
}

// Add appends the operations of one call and numbers it.
func (h *History) Add(operations []Operation) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.batches++
	for _, op := range operations {
		op.Batch = h.batches
		h.operations = append(h.operations, op)
	}
}

// Len returns the number of operations.
func (h *History) Len() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.operations)
}

// Operations returns everything that was added, by time of call.
func (h *History) Operations() []Operation {
	h.mu.Lock()
	out := slices.Clone(h.operations)
	h.mu.Unlock()
	slices.SortStableFunc(out, func(a, b Operation) int { return cmp.Compare(a.Call, b.Call) })
	return out
}
