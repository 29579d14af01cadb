// Package scrub checks a node's journal and tables, so that damage is found while other nodes still
// have intact copies.
//
// A check reads, from the disk, all records and tables that exist when it begins. The stores handle
// what it finds like damage that any other read has met. It reads files rather than rows: a scan
// would be served by caches, skip filters and overwritten rows, and hold on to obsolete tables
// while it pauses.
//
// A check begins every three days and takes at most about as long, so everything is read within a
// week. It works for 1% of the time, including its waits for the disk, and for more only if it would
// otherwise be late. A check that an operator has requested works as fast as the node's background budget allows.
//
// Records and tables are numbered in the order of their creation, so two numbers say how far a check
// has come. They are saved, and a restarted node continues from there. If that file is lost or
// damaged, a new check begins.
//
// Run does all reading and saving on its caller's goroutine. Any goroutine may call the other methods.
package scrub
