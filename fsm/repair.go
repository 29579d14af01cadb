package fsm

import "sync/atomic"

// repairer checks tables, and takes damaged regions off the record: when they read correctly again, or when their shards
// have been dropped. repair_damage.go explains the design.
type repairer struct {
	*engine
	registry  *registry
	flusher   *flusher
	regions   *regionSet
	keyspaces *keyspaceSet
	stagings  *stagingSet
	rewriter  *rewriter

	searching atomic.Bool // set while findCorruptProperties runs
}
