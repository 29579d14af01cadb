// Package layout encodes the rows in which state machines store their state. Stored bytes never change, because disks
// outlive programs.
//
// The package has no state, and must not import Pebble: whoever only builds a key needs no storage engine.
//
// Integers are big endian.
//
//	pair      keyspace u32 · bucket u64 · hash u64 · key  →  version u64 · value
//	record    shard u32 · 0 u64 · 0 u8                 →  see Record
//	map       0 u32     · 0 u64 · 1 u8                 →  sharding.Map
//	bucket    0 u32     · 0 u64 · 2 u8 · name          →  bucket id u64
//	version   0 u32     · 0 u64 · 3 u8                 →  u8, since format version 2
//	zone      0 u32     · 0 u64 · 4 u8 · node          →  its zone, since format version 2
//	user      0 u32     · 0 u64 · 5 u8 · name          →  digest string · grants (see catalogue.Account)
//	users     0 u32     · 0 u64 · 6 u8                 →  version of the table of users u64
//	name      0 u32     · 0 u64 · 7 u8 · id u64        →  the bucket's name, since format version 3
//	dropping  0 u32     · 0 u64 · 16 u8 · id u64       →  name string · shards (see catalogue.Dropping)
//	order     0 u32     · 0 u64 · 17 u8 · id u64       →  see catalogue.Order, since format version 6
//	piece     0 u32     · 0 u64 · 18 u8 · number u64   →  part of a table of users, since format version 7
//	quota     0 u32     · 0 u64 · 19 u8 · id u64       →  bytes u64, since format version 10
//	result    0 u32     · 0 u64 · 20 u8 · hash         →  code u8 · value u64, since format version 12
//	ring      0 u32     · 0 u64 · 21 u8 · position u64 →  a result's hash; without a position: the next one
//	health    0 u32     · 0 u64 · 22 u8                →  health.View, since format version 13
//	heal      0 u32     · 0 u64 · 23 u8                →  the sharding.Map from before a heal, since format version 18
//	binding   0 u32     · 0 u64 · 24 u8 · id u64       →  see catalogue.Binding, since format version 19
//	switch    0 u32     · 0 u64 · 25 u8                →  the pending catalogue.Switch, since format version 19
//	redis     0 u32     · 0 u64 · 26 u8 · node         →  the names of its Redis buckets, since format version 20
//	fence     shard u32 · 0 u64 · 4 u8 · bucket u64    →  see Fence, since format version 19
//	order     shard u32 · 0 u64 · 6 u8 · bucket u64    →  see Order
//	child     shard u32 · 0 u64 · 7 u8 · child u32     →  see AppendChild
//	session   shard u32 · 0 u64 · 8 u8 · client u64    →  see apply.Session
//	spilled   shard u32 · 0 u64 · 5 u8 · period u64 · client u64  →  the same, since format version 12
//	piece     shard u32 · 0 u64 · 9 u8 · client u64 · call u64 · offset u64  →  bytes of a value
//	dropped   shard u32 · 0 u64 · 10 u8 · bucket u64   →  nothing
//	expiry    keyspace u32 · 0 u64 · 11 u8 · due u64 · bucket u64 · key  →  expiry u64 (see ExpiryRow)
//	keyspace  shard u32 · 0 u64 · 0 u8 · 1 u8          →  keyspace u32 · keyspace to tidy u32 (see Residence)
//	mark      shard u32 · 0 u64 · 0 u8 · 2 u8 · bucket u64  →  see fsm/index.go
//	index     2^31-1 u32 · shard u32 · bucket u64 · key    →  expiry u64, or nothing (see fsm/index.go)
//
// A keyspace has the pairs and expiries of a shard, or of several that were split: each owns those of its
// slots. A shard without a keyspace row has the keyspace with its own number. This row is only for this
// store, and no stream has it. The same goes for marks and indexes.
//
// hash is sharding.Hash of bucket and key, so a bucket is listed in the order of its hashes.
// version follows from the index of the entry that wrote the value (numbering.Version). If its highest bit is set, the pair has
// an expiry, a u64 before the value (see codec.JoinRemainder). Bucket 0 holds the machine's own rows and is never assigned to
// a user's bucket: writes to it are invalid, and reads return kv.ErrNoSuchStore. A session's row is
// written once for each batch with entries of its client.
package layout
