package check

import (
	"fmt"
	"slices"
	"sync"
)

// Generations checks the reads of a bucket that one loader replaces again and again. It is safe for concurrent use.
//
// An undo brings a generation back, so reads are ordered by epochs: the number of switches before them. A read counts
// for the earliest epoch that explains it, which leaves later reads the most freedom.
type Generations struct {
	mu     sync.Mutex          // guards the fields below
	epochs []map[string]string // the contents in each epoch; the last one may not have begun
	floor  int                 // the latest epoch that is known to have begun
}

// Begin announces the next contents, before their switch is requested. The caller must not change them.
func (g *Generations) Begin(contents map[string]string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.epochs = append(g.epochs, contents)
}

// End records that the announced switch is complete.
func (g *Generations) End() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.floor = len(g.epochs) - 1
}

// Floor returns the earliest epoch that a read may see if it begins after this call.
func (g *Generations) Floor() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.floor
}

// Read checks the values of a read, with "" for a missing key. floor is the result of Floor before the read began.
func (g *Generations) Read(floor int, keys, values []string) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	explains := func(contents map[string]string) bool {
		return slices.EqualFunc(keys, values, func(key, value string) bool { return contents[key] == value })
	}
	if ahead := slices.IndexFunc(g.epochs[floor:], explains); ahead >= 0 {
		g.floor = max(g.floor, floor+ahead)
		return nil
	}
	if slices.ContainsFunc(g.epochs[:floor], explains) {
		return fmt.Errorf("a read that began after switch %d saw earlier contents: keys %q have %q", floor, keys, values)
	}
	return fmt.Errorf("a read that began after switch %d saw no whole generation: keys %q have %q", floor, keys, values)
}
