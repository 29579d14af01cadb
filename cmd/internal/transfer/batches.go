package transfer

import (
	"iter"
	"math"

	"github.com/manykv/manykv/internal/chunk"
	"github.com/manykv/manykv/internal/records"
	"github.com/manykv/manykv/kv"
)

const (
	// batchKeys and batchBytes bound one call: large enough to amortize the round trip, and small
	// enough that several calls in flight use little memory on either side. Both are well below the
	// cluster's limits.
	batchKeys  = 1000
	batchBytes = 4 << 20
	// readers is how many batches are read at a time: an answer may have 64 MiB.
	readers = 4
)

// batches splits items into batches of at most batchKeys items and batchBytes
// bytes; a larger item gets a batch of its own. It stops at the first error,
// after yielding the items before it.
func batches[T any](items iter.Seq2[T, error], size func(T) int64) iter.Seq2[[]T, error] {
	return chunk.Stream(items, batchKeys, batchBytes, math.MaxInt64, size)
}

// Each returns a slice as an iterator without errors, for the functions of this package.
func Each[T any](items []T) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		for _, item := range items {
			if !yield(item, nil) {
				return
			}
		}
	}
}

// forEach calls do for each item, and stops at the first error of either.
func forEach[T any](items iter.Seq2[T, error], do func(T) error) error {
	for item, err := range items {
		if err == nil {
			err = do(item)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func keysOf[T any](items []T, key func(T) string) []string {
	keys := make([]string, len(items))
	for i, item := range items {
		keys[i] = key(item)
	}
	return keys
}

func totalSize[T any](items []T, size func(T) int64) (bytes int64) {
	for _, item := range items {
		bytes += size(item)
	}
	return bytes
}

func keySize(key string) int64          { return int64(len(key)) }
func pairSize(p kv.Pair) int64          { return int64(len(p.Key) + len(p.Value)) }
func recordSize(r records.Record) int64 { return pairSize(r.Pair) }
func recordKey(r records.Record) string { return r.Key }
