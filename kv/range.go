package kv

import "fmt"

// Range selects keys of an ordered bucket. Keys are compared as bytes. The zero value selects all keys.
type Range struct {
	Prefix string // selects keys that begin with it
	From   string // the smallest key to select
	To     string // selects only smaller keys; "" means no upper bound
}

// After returns the part of the range that follows a key. Use it to resume a listing.
func (r Range) After(key string) Range {
	r.From = max(r.From, key+"\x00")
	return r
}

// CheckRange returns an error if the prefix is invalid or a bound is too long. A range whose From is not before
// its To is valid, and empty.
func (l Limits) CheckRange(r Range) error {
	if err := l.CheckKey(r.Prefix); err != nil {
		return fmt.Errorf("the prefix of keys: %w", err)
	}
	if n, maxBytes := max(len(r.From), len(r.To)), l.KeyBytes+1; n > maxBytes { // one more for After
		return fmt.Errorf("%w: a range with a bound of %d bytes, at most %d are allowed", ErrTooLarge, n, maxBytes)
	}
	return nil
}

// BucketInfo describes a bucket.
type BucketInfo struct {
	BucketOptions
	// Indexing is the number of shards in which a reachable replica has not completed the index of
	// an ordered bucket. Listings are correct meanwhile, but slower.
	Indexing int
}
