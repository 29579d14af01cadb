package fsm

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"
)

// Reads of Pebble take turns, which limit both their number and their memory. The size of a row is unknown
// before its block is in memory, so reads take turns for the sizes that were seen recently.

const (
	// diskTurns limits how many goroutines of a node read pairs from Pebble at once. It keeps an SSD or
	// a network disk busy. Reads that find all their keys in memory need no turn.
	diskTurns = 64
	// listingTurns is how many of them all listings together may hold, because a page takes long.
	listingTurns = diskTurns / 2
	// turnBytes is how much memory a read may use for each turn that it holds.
	turnBytes = 512 << 10
	// typicalVersions is how many versions of a row an iterator holds: it loads the row from every
	// layer that has one.
	typicalVersions = 3
	// largeRowDecay is the fraction by which each read lowers a largeRow.
	largeRowDecay = 64
	// largeRowBuckets is the number of largeRows of a store. Buckets share them.
	largeRowBuckets = 256
	// largeBlockMemory is how long a store remembers a large block.
	largeBlockMemory = time.Minute
	// minReaders is how many reads of small rows can run at once, however large other blocks are.
	minReaders = 8
)

// errNoTurn means that a read must wait for its turns without locks, and retry.
var errNoTurn = errors.New("the disk is busy")

// largeRow is the size of the largest row that reads of a bucket have seen recently. Lost updates do no harm.
type largeRow struct{ atomic.Int64 }

func (r *partRead) largeRow() *largeRow { return &r.Data.store.largeRows[r.bucket%largeRowBuckets] }

func (l *largeRow) note(bytes int) {
	if int64(bytes) > l.Load() {
		l.Store(int64(bytes))
	}
}

func (l *largeRow) decay() {
	if bytes := l.Load(); bytes > tableBlock { // smaller rows cost a block anyway
		l.Store(bytes - bytes/largeRowDecay)
	}
}

// largeBlock is the largest block that the store has recently read or written. Any read may have to load
// such a block: small rows share it, and a filter lets one in a hundred other keys through. Lost updates do
// no harm.
type largeBlock struct{ last atomic.Pointer[seenBlock] }

type seenBlock struct {
	turns int64
	at    time.Time
}

func (l *largeBlock) note(bytes int) {
	if turns := int64(bytes / turnBytes); turns > 1 && turns >= l.turns() {
		l.last.Store(&seenBlock{turns, time.Now()})
	}
}

// turns returns how many turns the block takes; at least 1.
func (l *largeBlock) turns() int64 {
	if b := l.last.Load(); b != nil && time.Since(b.at) < largeBlockMemory {
		return b.turns
	}
	return 1
}

// seekTurns returns the turns of a goroutine that reads small rows.
func (s *Store) seekTurns() int64 { return min(s.largeBlock.turns(), diskTurns/minReaders) }

// listTurns returns the turns of a listing, which loads a block of every layer.
func (s *Store) listTurns() int64 {
	return min(typicalVersions*s.largeBlock.turns(), listingTurns)
}

// turnsWanted returns the turns of a read that copies so many bytes from memory.
func (r *partRead) turnsWanted(copied int) int64 {
	bytes := int64(copied) + typicalVersions*r.largeRow().Load()
	return min(max(1+bytes/turnBytes, r.Data.store.seekTurns()), diskTurns)
}

// awaitTurns waits for turns. The caller must hold none, or two reads could wait for each other.
func (d *Data) awaitTurns(ctx context.Context, turns int64) error {
	return d.awaitTurnsOf(ctx, d.store.diskTurns, turns)
}

func (d *Data) awaitTurnsOf(ctx context.Context, limit *semaphore.Weighted, turns int64) error {
	ctx, cancel := d.store.untilClosed(ctx)
	defer cancel()
	if d.awaitRows(ctx) != nil || limit.Acquire(ctx, turns) != nil {
		return fmt.Errorf("fsm: reading shard %d: %w: %w", d.shard, errNoTurn, context.Cause(ctx))
	}
	return nil
}
