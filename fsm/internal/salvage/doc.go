// Package salvage reads the rows of a Pebble store whose tables are damaged.
//
// It promises that a row that it calls certain is the one that the intact store would return. That
// takes more than skipping bad blocks, because these may have overwritten or deleted rows that older
// tables still have. So each bad block leaves a gap, which is a range of keys. Older rows in a gap are
// uncertain, unless the Bloom filter of the damaged table shows that it never had their keys.
//
//	damage                                          gap
//	data block                                      its keys
//	index block                                     the keys of the blocks that it lists
//	filter                                          none
//	range deletions, properties, metaindex, footer  the whole table, and its filter is not used
//	truncated or missing file                       the same
//
// Open finds the damage, and confirms it by reading again. Any other failure of a later read is an
// error, so all scans agree. A scan keeps one table of each level and each layer of L0 open.
//
// The store must be read-only, and have neither merges, range keys nor blob files.
package salvage
