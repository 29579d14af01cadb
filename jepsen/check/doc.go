// Package check records what clients saw, and checks that this history is linearizable.
//
// This package is for manykv's own tests, and is not part of its public API.
//
// It promises that a history is called linearizable only if Porcupine has found, for every
// key, an order of the operations that explains all of them. A write of unknown outcome may
// take effect at any later time, or never, unless the nodes' logs rule it out (CommitLog).
//
// It refuses to treat a timeout as a success. It judges each key of a batch separately, because batches
// are not atomic.
//
// Serializable (transactions.go) judges Redis transactions and pipelines, on several keys at once.
// Restored and Restorable (restored.go) judge a continuous backup by the writes of sequential writers.
// Generations (generations.go) judges the reads of a bucket that is replaced.
package check
