// Package kv defines the types and errors that clients and nodes share. To read and write keys, start
// with [github.com/manykv/manykv/client].
//
// This package is part of manykv's public API, and stays compatible across releases.
//
// # What programs need
//
//   - Data: [Pair] is a key and its value, and [Item] has a value's version, type and TTL. [Change] is
//     part of an atomic write, [Range] selects keys, and [Event] is what a watch reports.
//   - Batches with a result for each key: [Swap], [SwapResult], [Increment] and [IncrementResult].
//   - Errors: [ErrUnknown], [ErrBusy] and the others say how to react. Compare them with [errors.Is].
//     [CodeOf] names their kind for a metric.
//   - Failed writes: [BatchError] has an [Outcome] for each key. [NotApplied] and [Unknown] select the
//     keys or pairs with that outcome.
//   - Options: [BucketOptions], the consistency [Level] of reads, and the [Limits] of keys, values and batches.
//   - Redis hashes: [Type], [Field], [AppendHash] and [DecodeHash].
//   - Administration: [User], [Grant], [Role], [BucketInfo], [BucketSize] and [Top].
//
// # Only for manykv itself
//
// These names are exported for manykv's own nodes and commands. Other programs don't need them:
//
//   - Errors as nodes create and send them: [Detail], [QuotaError] and [NoNodeError].
//   - The records of nodes: [Action] and [ReceiptsBucket].
package kv
