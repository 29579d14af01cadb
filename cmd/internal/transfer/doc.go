// Package transfer moves pairs between files and a bucket: it imports directories and files of
// pairs, exports them, and compares both. It also copies buckets and imports from Redis.
//
// It promises bounded memory, except for a hash of each key of a table (repeats.go).
// Imports with a state file and exports to an NDJSON file can be resumed, even after a crash, and an
// exported file gets its final name only when it is complete. Everything skipped is counted, and the
// first few items are listed with the reason.
// Nothing outside the directory is read or written unless Follow is set.
//
// Imports, copies and the restores of package backup write through a Sender, which keeps as many
// batches in flight as the cluster can take. The later value of a key in a file wins, and saved
// progress never passes a batch that is not written. One run applies each pair at most once; a
// resumed run writes the batches again that were in flight.
//
// It refuses to guess: a pair that cannot be stored ends the import with an error that names its
// line, and a state file or partial export that does not match the bucket and the source is
// rejected and left unchanged.
//
// Config sets timeouts and progress callbacks. A transfer owns the files it opens until it returns;
// the bucket belongs to the caller.
package transfer
