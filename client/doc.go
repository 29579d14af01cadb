// Package client is the Go library of manykv, a replicated, sharded key-value store. One call reads
// or writes many keys.
//
//	cfg, err := client.LoadConfig("") // .manykv/client.toml, which `manykv up` writes, or MANYKV_CONFIG
//	c, err := client.Open(ctx, cfg)
//	defer c.Close()
//	b, err := c.EnsureBucket(ctx, "files", kv.BucketOptions{})
//	err = b.SetMany(ctx, []kv.Pair{{Key: "a", Value: []byte("1")}, {Key: "b", Value: []byte("2")}})
//	pairs, err := b.GetMany(ctx, []string{"b", "none", "a"}) // in this order; nil for a missing key
//
// This package is part of manykv's public API, and stays compatible across releases.
//
// Clients, Buckets and Writers are safe for concurrent use. [OpenLazy] lets a program start before its cluster, and
// Config.OnCall feeds its metrics. Package kvtest starts nodes for tests.
//
// # Reading and writing
//
//   - One key: [Bucket.Get], [Bucket.Set], [Bucket.Delete], [Bucket.Exists].
//   - A batch: [Bucket.GetMany], [Bucket.SetMany], [Bucket.DeleteMany], [Bucket.ExistsMany].
//     A [Writer] batches single writes.
//   - What can be read while a shard is down: [Bucket.GetPartial].
//   - Any number of keys: [Bucket.GetBulk], [Bucket.SetBulk], [Bucket.DeleteBulk].
//   - Atomic writes: [Bucket.Update], [Bucket.Increment], [Bucket.CompareAndSwap], and [Bucket.Change] for several keys.
//   - Expiry: [Bucket.Expiring] and [Bucket.ChangeMany] set TTLs, and [Bucket.Items] reads them.
//   - All keys, or a prefix: [Bucket.Keys], [Bucket.Pairs], [Bucket.SortedKeys], [Bucket.SortedPairs], [Bucket.Count],
//     [Bucket.DeletePrefix]. [Bucket.ListKeys] and [Bucket.Pages] return pages.
//   - A range of an ordered bucket: [Bucket.RangeKeys], [Bucket.RangePairs], [Bucket.CountRange], [Bucket.DeleteRange].
//   - Changes as they happen: [Bucket.Watch].
//   - New contents for a whole bucket: [Client.Reload], [Client.ReplaceBucket]. Open Buckets follow them, unless they are [Bucket.Pinned].
//
// A batch takes one round trip, however many shards it touches, and is not atomic. Reads see every
// write that was acknowledged before they began, unless you ask for stale ones ([Bucket.Reading]).
//
// # Errors
//
// Errors are those of package [kv], which says how to react to each:
//
//	var failed *kv.BatchError
//	switch err := b.SetMany(ctx, pairs); {
//	case errors.As(err, &failed): // failed.Outcomes[i] belongs to pairs[i]: applied, not applied or unknown
//	case errors.Is(err, kv.ErrTooLarge): // nothing was sent
//	}
//
// If the response to a write is lost, the client sends the write again until the deadline; it is
// applied only once. If the outcome is still unknown then, [Client.Settle] can determine it for up to
// 5 minutes after the write began. Don't call Set again instead: that makes a second write, and
// both may be applied.
//
// If the cluster is busy, a write waits until shortly before its deadline. It fails early, with
// kv.ErrBusy, only if the backlog keeps growing after a tenth of that time.
//
// # Administration
//
// A [Client] also manages buckets ([Client.CreateBucket], [Client.SetQuota]), users ([Client.AddUser]) and
// nodes ([Client.AddNode], [Client.DrainNode]). [Client.Status] and [Client.Top] report health and load, and
// [Client.Ping] is for readiness checks.
//
// # Only for manykv's own commands
//
// Other programs don't need these names, some of which expose types that are not public:
//
//   - For backup and restore: [Scan], [ScannedPair], [ErrScanGone], [Catalogue], [Client.ScanShard],
//     [Client.ScanShardOf], [Client.Catalogue], [Client.RestoreUsers] and [Client.ReportRestore].
//   - For continuous backups: [Client.ShardChanges], [Client.ReadChanges], [Client.KeepChanges] and [Client.PollCatalogue].
//   - For checking replicas: [Client.StartCheck], [Client.Hash] and [Client.HashAt].
package client
