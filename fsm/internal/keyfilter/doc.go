// Package keyfilter tells which keys a shard cannot have on disk. Each bucket has a filter of its keys' hashes, which
// starts with the bucket and grows with it. A lookup reads one cache line, whatever the filter's size.
//
//	table.go   the data structure
//	set.go     the filters of a shard: lookups and writes
//	scan.go    filling them with the keys that were on disk before they started
//	memory.go  their share of the memory
//
// A key that is ruled out by mistake is a lost write. Four rules prevent that:
//
//   - Whoever writes pairs to disk first passes them to Set.Add.
//   - These writers exclude each other, Set.Reset and Set.Restart, with a lock of their own. So each key was either on
//     disk when its filter started, or its writer has added it.
//   - A scan counts only if its iterator was opened after the filter started (Ticket), and only if it leaves no gap.
//   - A filter answers only for the hashes that scans have covered, or for all if its bucket was empty when it started.
//
// A filter cannot forget a key, because others may share its entry. The owner decides when to replace it.
// The package has no goroutines and reads no files.
package keyfilter
