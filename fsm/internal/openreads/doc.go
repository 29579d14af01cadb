// Package openreads bounds the memory that slow reads keep alive.
//
// An iterator keeps the memtables that existed when it was opened, even after they are flushed. On an
// overloaded node, reads take so long that together they would keep hundreds of MiB. So writes to Pebble
// wait for reads that have outlasted several flushes. The store does not track scans: they are few, and
// last minutes.
package openreads
