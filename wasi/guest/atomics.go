package guest

import "unsafe"

// Increment adds delta to the value of key, decimal text, and returns the sum; an
// absent key counts from 0.
func (b *Bucket) Increment(key string, delta int64) (sum int64, err error) {
	err = call(key, func(result unsafe.Pointer) { hostIncrement(b.handle, key, delta, result) },
		outcome(8, func() { sum = int64(number(8)) }))
	return sum, err
}

// CAS is a compare-and-swap in progress. Swap or Close ends it; after that, the host stops
// the guest at any call but Close.
type CAS struct{ handle uint32 }

// ConflictError is returned by Swap if the key was written since the CAS began. CAS is a
// new one for the current state; swap or close it.
type ConflictError struct{ CAS *CAS }

func (*ConflictError) Error() string { return "the key was written meanwhile" }

// CAS begins a compare-and-swap of the current state of key, which may be missing.
func (b *Bucket) CAS(key string) (*CAS, error) {
	var c *CAS
	err := call(key, func(result unsafe.Pointer) { hostNewCAS(b.handle, key, result) },
		outcome(4, func() { c = &CAS{word(4)} }))
	return c, err
}

// Current returns the value that Swap will replace.
func (c *CAS) Current() (value []byte, found bool, err error) {
	err = call(nil, func(result unsafe.Pointer) { hostCurrent(c.handle, result) }, option(&value, &found))
	return value, found, err
}

// Swap sets the value if the key is unchanged. It always ends the CAS; a *ConflictError has
// the next one.
func (c *CAS) Swap(value []byte) error {
	return call(value, func(result unsafe.Pointer) {
		hostSwap(take(&c.handle), unsafe.Pointer(unsafe.SliceData(value)), uint32(len(value)), result)
	}, func() error {
		switch {
		case octet(0) == 0:
			return nil
		case octet(4) == 0:
			return failure(8)
		default:
			return &ConflictError{&CAS{word(8)}}
		}
	})
}

// Close abandons the CAS. After Swap or another Close it does nothing.
func (c *CAS) Close() {
	mu.Lock()
	defer mu.Unlock()
	if h := take(&c.handle); h != none {
		hostDropCAS(h)
	}
}
