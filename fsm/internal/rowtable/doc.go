// Package rowtable implements the hash tables of a shard's write buffer.
//
// A Table has the newest row of each key, or its deletion. It uses open addressing, so finding or
// replacing a row touches only one cache line of slots and the row. Rows are never removed
// individually. The hash is seeded, so nobody can choose keys that collide.
//
// Keys are disk keys of one shard. Their first four bytes name the shard or its keyspace, and affect neither
// hashes nor order: a restore may give a shard another keyspace while a reader looks for a row.
//
// The package has no locks; fsm/buffer.go explains which ones guard a Table.
package rowtable
