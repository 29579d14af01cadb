// Package diskroom admits the writes of tables. It is where a compaction, a flush or a staging waits for free space.
//
// A compaction needs free space for its output until it ends, and only compactions free the space
// of deleted rows. So a store sizes its tables and levels such that any compaction fits into
// the free space. If the disk fills anyway, writers of tables give up in this order:
//
//	writer                           fails with pebblefs.ErrNoRoom when
//	Pebble's compactions, stagings   Config.UseDisk has refused for Wait
//	steps of a compaction, flushes   only lastBytes would be left
//
// The rest is for the journal and the manifest, where a failed write stops the node. A failed table
// loses nothing: Pebble removes it, keeps its inputs, and tries again. The same goes for ENOSPC,
// which another program can cause at any time.
//
// Pebble calls the package from its own goroutines, and waits for it. So the package has no locks, and knows
// nothing of the store but its Config.
package diskroom
