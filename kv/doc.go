// Package kv defines the types and errors that clients and nodes share. Programs use these:
//
//	Pair         a key and its value
//	BatchError   the error of a failed write, with an Outcome for each key
//	ErrBusy …    errors, named for how to react to them; compare with errors.Is
//	Limits       the maximum sizes of keys, values and batches
//	Level        the consistency level of reads
//
// This package is part of manykv's public API, and stays compatible across releases.
//
// The rest is the binary format of requests and log entries: Write, Decoder and the functions
// whose names begin with Append.
//
// Decoders never panic and never allocate more than their input justifies. Input that they do not
// understand (another version, an unknown kind) gives the same error on every replica. Decoded
// byte slices alias the input.
//
// Package sharding defines hashing, shards and nodes; package fsm applies commands.
package kv
