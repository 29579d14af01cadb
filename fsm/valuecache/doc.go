// Package valuecache keeps the pairs of a node's shards in memory, outside Go's heap.
//
// This package is not meant for users: only what the public packages expose of it stays compatible.
//
// A lookup returns the row that was last written for a key, or nothing. The cache never uses more
// memory than its size, and gives the garbage collector no work, however large it is. A pair costs
// about 32 bytes besides its key and row.
//
// No library fits. Otter and Ristretto keep an object for each entry on the heap. fastcache evicts in the order of
// insertion, so an import would flush it, and it cannot drop a single shard.
//
// Writes replace cached pairs, but add pairs only while there is room, so an import evicts nothing.
// In a full cache, a reader's pair is admitted only if it was missed recently, so reading everything once
// evicts almost nothing either. Pairs that were read since the last pass of the eviction hand stay
// for another round (CLOCK).
//
// That holds among buckets of the same Rank. A new pair displaces those of a lower rank at once, however it arrives, so a bucket that
// nobody reads keeps no other out. A cache that shrinks evicts the lowest rank first, then the chunks that nobody reads, and then in the order of CLOCK.
//
// The package knows nothing about the store. Its user decides when a row is current enough to be
// added; see fsm/internal/shardmem/cache.go.
//
// A Cache divides its memory into chunks and lends them to Tables, one for each shard. A Table
// appends entries to its newest chunk, overwrites them in place if they fit, and finds them through
// its index. All methods are safe for concurrent use, except Close. Locks are taken in this order:
// Cache.evicting, Table.mu, Cache.mu. Nobody holds the locks of two tables.
package valuecache
