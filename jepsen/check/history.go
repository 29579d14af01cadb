package check

import (
	"bufio"
	"cmp"
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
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

// Names of the files with operations, in the folder of a run.
const (
	HistoryFile = "history.jsonl.gz"
	BrokenFile  = "broken.jsonl"
)

// WriteHistory writes operations to a file, as compressed lines of JSON.
func WriteHistory(path string, operations []Operation) error {
	return writeFile(path, func(w io.Writer) error {
		z, _ := gzip.NewWriterLevel(w, gzip.BestSpeed) // fails only for an invalid level
		return errors.Join(writeLines(z, operations), z.Close())
	})
}

// ReadHistory reads a history that WriteHistory wrote.
func ReadHistory(path string) (_ []Operation, err error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	z, err := gzip.NewReader(f)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return readLines(z)
}

// SaveBroken writes the operations on broken keys into a folder, if there are any,
// and porcupine's pictures of the first, whose files it returns.
func SaveBroken(dir string, operations []Operation, keys []string) (pictures []string, err error) {
	if len(keys) > 0 {
		err = WritePlain(filepath.Join(dir, BrokenFile), ofKeys(operations, keys))
	}
	for _, key := range firstFew(keys) { // a broken run may break every key
		name := key + ".html"
		err = errors.Join(err, visualize(operations, key, filepath.Join(dir, name)))
		pictures = append(pictures, name)
	}
	return pictures, err
}

// WritePlain writes operations to a file, as plain lines of JSON.
func WritePlain(path string, operations []Operation) error {
	return writeFile(path, func(w io.Writer) error { return writeLines(w, operations) })
}

// writeFile creates a file with the content that write produces.
func writeFile(path string, write func(w io.Writer) error) error {
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	return errors.Join(write(f), f.Close())
}

// writeLines writes operations as lines of JSON.
func writeLines(w io.Writer, operations []Operation) error {
	buffered := bufio.NewWriter(w)
	lines := json.NewEncoder(buffered)
	for i := range operations {
		if err := lines.Encode(&operations[i]); err != nil {
			return fmt.Errorf("history: operation %d of %d: %w", i, len(operations), err)
		}
	}
	return buffered.Flush()
}

// readLines reads what writeLines wrote.
func readLines(r io.Reader) ([]Operation, error) {
	var operations []Operation
	for lines := json.NewDecoder(bufio.NewReader(r)); ; {
		var op Operation
		switch err := lines.Decode(&op); {
		case errors.Is(err, io.EOF):
			return operations, nil
		case err != nil:
			return nil, fmt.Errorf("history: operation %d: %w", len(operations), err)
		}
		operations = append(operations, op)
	}
}
