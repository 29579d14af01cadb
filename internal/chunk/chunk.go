package chunk

import "iter"

// Slice yields the bounds of each batch of a slice with n items. size returns the keys and bytes of an item.
func Slice(n, maxKeys, maxBytes int, size func(i int) (keys, bytes int)) iter.Seq2[int, int] {
	return func(yield func(from, to int) bool) {
		var from, batchKeys, batchBytes int
		for i := range n {
			keys, bytes := size(i)
			if i > from && (batchKeys+keys > maxKeys || batchBytes+bytes > maxBytes) {
				if !yield(from, i) {
					return
				}
				from = i
				batchKeys, batchBytes = 0, 0
			}
			batchKeys += keys
			batchBytes += bytes
		}
		if from < n {
			yield(from, n)
		}
	}
}

// Stream is Slice for items that arrive one by one, and have one key each. The caller may keep the batches. After an
// error among the items, Stream yields the items before it, then the error, and ends.
//
// A batch with maxKeys items, or with at least fullBytes, is yielded without waiting for the next item. Any other batch
// ends when an item arrives that does not fit.
//
// Slice does not use Stream, because that would copy and allocate for every Redis command.
func Stream[T any](items iter.Seq2[T, error], maxKeys int, maxBytes, fullBytes int64, size func(T) int64) iter.Seq2[[]T, error] {
	return func(yield func([]T, error) bool) {
		var batch []T
		var batchBytes int64
		previous := 0 // length of the last batch, which the next one probably has, too
		flush := func() (more bool) {
			if len(batch) == 0 {
				return true
			}
			previous = len(batch)
			more = yield(batch, nil)
			batch, batchBytes = nil, 0
			return more
		}
		for item, err := range items {
			if err != nil {
				if flush() {
					yield(nil, err)
				}
				return
			}
			bytes := size(item)
			if batchBytes+bytes > maxBytes && !flush() {
				return
			}
			if batch == nil {
				batch = make([]T, 0, previous)
			}
			batch = append(batch, item)
			batchBytes += bytes
			if (len(batch) >= maxKeys || batchBytes >= fullBytes) && !flush() {
				return
			}
		}
		flush()
	}
}
