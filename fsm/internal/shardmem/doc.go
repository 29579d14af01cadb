// Package shardmem has a shard's newest rows in memory: its write buffer, its part of the value cache and its key
// filter. They answer most reads without Pebble, which takes ten times as long even if its blocks are in memory.
//
//	rows.go    the write buffer, and writes that bypass it
//	cache.go   where a pair enters the value cache
//	filter.go  the filter that rules out missing keys
//	lookup.go  a read of all three
//
// One lock, Rows.mu, makes all three and Pebble one consistent state. An iterator that is opened under that lock has
// everything that is older than the buffer. While rows move, they are in the buffer and possibly also in Pebble, which
// makes no difference to readers. Whoever holds the lock finds in the cache only rows that are the shard's newest.
// Three rules ensure that, and no other package can reach the cache to break them:
//
//   - Put changes buffer and cache in one step under the lock. WarmBuffered copies a key's newest row under it.
//   - Writes that bypass the buffer don't hold the lock while Pebble works. They first remove their
//     rows from the cache, and nothing is added until they are done (BeginBypass).
//   - A row that was read from Pebble is added only if it is still the newest (Offer). Then
//     the write buffer doesn't have the key, and the Epoch is the same as when the iterator
//     was opened: no rows have left the buffer or bypassed it since.
//
// Pairs of dropped buckets and of slots that were split off stay cached until Prune removes them.
// Readers never see them, because they check bucket and slots.
//
// The package has no goroutines, and decides nothing: package fsm says when rows move and what is warmed. Rows.mu is
// taken before the value cache's locks. Functions that run under it must not call the same Rows.
package shardmem
