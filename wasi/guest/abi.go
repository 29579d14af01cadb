package guest

import (
	"errors"
	"sync"
	"unsafe"
)

// The caller's side of the canonical ABI (CanonicalABI.md of the component model). Its
// pointers have 4 bytes, those of Go for wasm 8, so Go structs cannot be passed: words are
// packed by hand.
//
// During a call, the host calls cabi_realloc, which runs Go code and so may move the stack
// of the calling goroutine, but not the heap or global variables. So all addresses passed to
// the host are of variables here, or of memory referenced by them.

// mu is held during a call to the host and while its answer is read.
var mu sync.Mutex

// Guarded by mu; cabi_realloc runs on behalf of the holder.
var (
	area   [4]uint64  // where the host writes a result
	blocks [][]uint64 // allocated by the host for the answer
	packed []uint32   // a list of arguments: addresses and lengths
)

func address(p unsafe.Pointer) uint32 { return uint32(uintptr(p)) }

// none is never the index of a handle.
const none = 0

// take returns a handle to be closed and replaces it by none, with mu held. The host reuses
// the index, so closing twice would close another handle.
func take(handle *uint32) uint32 {
	h := *handle
	*handle = none
	return h
}

// octet, word and number read the result at an offset in bytes.
func octet(at int) byte    { return byte(area[at/8] >> (at % 8 * 8)) }
func word(at int) uint32   { return uint32(area[at/8] >> (at % 8 * 8)) }
func number(at int) uint64 { return area[at/8] }

// owned returns the list<u8> at an offset. It is one of the blocks, and now belongs to the
// caller.
func owned(at int) []byte {
	b := bytesAt(word(at), word(at+4))
	if b == nil {
		b = []byte{}
	}
	return b
}

// text returns a copy of the string at an offset.
func text(at int) string { return string(bytesAt(word(at), word(at+4))) }

// packString appends the address and length of a string to packed; packBytes does so for bytes.
func packString(s string) {
	packed = append(packed, address(unsafe.Pointer(unsafe.StringData(s))), uint32(len(s)))
}

func packBytes(b []byte) {
	packed = append(packed, address(unsafe.Pointer(unsafe.SliceData(b))), uint32(len(b)))
}

// list returns the address of packed and its number of elements, each of the given words.
func list(words int) (at unsafe.Pointer, n uint32) {
	return unsafe.Pointer(unsafe.SliceData(packed)), uint32(len(packed) / words)
}

// Errors of the store.
var (
	// ErrNoSuchStore means that the identifier has no bucket, or that the bucket was deleted.
	ErrNoSuchStore = errors.New("no such bucket")
	// ErrAccessDenied means that the guest may not open the bucket, or may only read it.
	ErrAccessDenied = errors.New("access denied")
)

// OtherError is any other error of the store, with its text.
type OtherError struct{ Text string }

func (e *OtherError) Error() string { return e.Text }

// failure reads the error variant at an offset.
func failure(at int) error {
	switch octet(at) {
	case 0:
		return ErrNoSuchStore
	case 1:
		return ErrAccessDenied
	default:
		return &OtherError{text(at + 4)}
	}
}

// outcome returns a function that reads a result: the error at an offset, or the value with
// ok.
func outcome(at int, ok func()) func() error {
	return func() error {
		if octet(0) != 0 {
			return failure(at)
		}
		if ok != nil {
			ok()
		}
		return nil
	}
}
