// Package client is the Go library of manykv, a replicated, sharded key-value store. One call reads
// or writes many keys.
//
//	cfg, err := client.LoadConfig("") // .manykv/client.toml, which `manykv up` writes, or MANYKV_CONFIG
//	c, err := client.Open(ctx, cfg)
//	defer c.Close()
//	b, err := c.Bucket(ctx, "files")
//	err = b.SetMany(ctx, []kv.Pair{{Key: "a", Value: []byte("1")}, {Key: "b", Value: []byte("2")}})
//	pairs, err := b.GetMany(ctx, []string{"b", "none", "a"}) // in this order; nil for a missing key
//
// This package is part of manykv's public API, and stays compatible across releases.
//
// The methods of a [Bucket]:
//
//	one key          Get, Set, Delete, Exists, Increment, CompareAndSwap, Update
//	many keys        GetMany, SetMany, DeleteMany, ExistsMany; NewWriter batches single writes
//	beyond one batch GetBulk, SetBulk, DeleteBulk
//	all, or a prefix Keys, Pairs, SortedKeys, SortedPairs, Count, DeletePrefix
//	a range of keys  RangeKeys, RangePairs, CountRange, in ordered buckets
//	pages            ListKeys, Pages
//
// A [Client] creates, deletes and lists buckets. Errors are those of package kv, which says how to
// react to each:
//
//	var failed *kv.BatchError
//	switch err := b.SetMany(ctx, pairs); {
//	case errors.As(err, &failed): // failed.Outcomes[i] belongs to pairs[i]: applied, not applied or unknown
//	case errors.Is(err, kv.ErrTooLarge): // nothing was sent
//	}
//
// A batch takes one round trip, however many shards it touches, and is not atomic. Reads see every
// write that was acknowledged before they began.
//
// If the response to a write is lost, the client sends the write again until the deadline; it is
// applied only once. If the outcome is still unknown then, Client.Retry can determine it for up to
// 5 minutes after the write began. Don't call Set again instead: that makes a second write, and
// both may be applied.
//
// Clients, Buckets and Writers are safe for concurrent use. Package kvtest starts a node for tests.
package client
