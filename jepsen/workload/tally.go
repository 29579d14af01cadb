package workload

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
)

// result is how a call ended, for reports.
type result int

const (
	resultOK      result = iota
	resultFailed         // nothing was read, or nothing was applied
	resultPartly         // some keys were applied, the others were not
	resultUnknown        // the outcome of one or more keys is unknown
	resultCount
)

// writeResult returns how a write ended.
func writeResult(err error, lost bool, applied int) result {
	switch {
	case err == nil:
		return resultOK
	case lost:
		return resultUnknown
	case applied > 0:
		return resultPartly
	default:
		return resultFailed
	}
}

// Tally counts calls by name and result. It is safe for concurrent use.
type Tally struct {
	mu    sync.Mutex // guards calls
	calls map[string]*[resultCount]int
}

// NewTally returns an empty tally.
func NewTally() *Tally { return &Tally{calls: make(map[string]*[resultCount]int)} }

func (t *Tally) count(name string, r result) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.calls[name] == nil {
		t.calls[name] = new([resultCount]int)
	}
	t.calls[name][r]++
}

// String returns a table of the counts.
func (t *Tally) String() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	var b strings.Builder
	fmt.Fprintf(&b, "  %-12s %8s %8s %8s %8s\n", "calls", "ok", "failed", "partly", "unknown")
	for _, name := range slices.Sorted(maps.Keys(t.calls)) {
		c := t.calls[name]
		fmt.Fprintf(&b, "  %-12s %8d %8d %8d %8d\n", name, c[resultOK], c[resultFailed], c[resultPartly], c[resultUnknown])
	}
	return b.String()
}
