package kv

// Swap is one compare-and-swap of a batch.
type Swap struct {
	Key     string
	Version uint64 // the version that the key must have; 0: the key must not exist
	Value   []byte
}

// SwapResult is the result of a Swap.
type SwapResult struct {
	Version uint64 // the key's new version, if Err is nil
	Err     error  // ErrConflict if the key has another version, or why the call failed for this key
}

// Increment is one increment of a batch.
type Increment struct {
	Key   string
	Delta int64
}

// IncrementResult is the result of an Increment.
type IncrementResult struct {
	Sum int64 // the key's new value, if Err is nil
	Err error // ErrInvalid if the value is not a number or would overflow, or why the call failed for this key
}
