package guest

import "unsafe"

//go:wasmimport wasi:keyvalue/store@0.2.0-draft2 open
func hostOpen(identifier string, result unsafe.Pointer)

//go:wasmimport wasi:keyvalue/store@0.2.0-draft2 [resource-drop]bucket
func hostDropBucket(bucket uint32)

//go:wasmimport wasi:keyvalue/store@0.2.0-draft2 [method]bucket.get
func hostGet(bucket uint32, key string, result unsafe.Pointer)

//go:wasmimport wasi:keyvalue/store@0.2.0-draft2 [method]bucket.set
func hostSet(bucket uint32, key string, value unsafe.Pointer, n uint32, result unsafe.Pointer)

//go:wasmimport wasi:keyvalue/store@0.2.0-draft2 [method]bucket.delete
func hostDelete(bucket uint32, key string, result unsafe.Pointer)

//go:wasmimport wasi:keyvalue/store@0.2.0-draft2 [method]bucket.exists
func hostExists(bucket uint32, key string, result unsafe.Pointer)

//go:wasmimport wasi:keyvalue/store@0.2.0-draft2 [method]bucket.list-keys
func hostListKeys(bucket, some uint32, cursor string, result unsafe.Pointer)

//go:wasmimport wasi:keyvalue/batch@0.2.0-draft2 get-many
func hostGetMany(bucket uint32, keys unsafe.Pointer, n uint32, result unsafe.Pointer)

//go:wasmimport wasi:keyvalue/batch@0.2.0-draft2 set-many
func hostSetMany(bucket uint32, pairs unsafe.Pointer, n uint32, result unsafe.Pointer)

//go:wasmimport wasi:keyvalue/batch@0.2.0-draft2 delete-many
func hostDeleteMany(bucket uint32, keys unsafe.Pointer, n uint32, result unsafe.Pointer)

//go:wasmimport wasi:keyvalue/atomics@0.2.0-draft2 increment
func hostIncrement(bucket uint32, key string, delta int64, result unsafe.Pointer)

//go:wasmimport wasi:keyvalue/atomics@0.2.0-draft2 [static]cas.new
func hostNewCAS(bucket uint32, key string, result unsafe.Pointer)

//go:wasmimport wasi:keyvalue/atomics@0.2.0-draft2 [method]cas.current
func hostCurrent(cas uint32, result unsafe.Pointer)

//go:wasmimport wasi:keyvalue/atomics@0.2.0-draft2 swap
func hostSwap(cas uint32, value unsafe.Pointer, n uint32, result unsafe.Pointer)

//go:wasmimport wasi:keyvalue/atomics@0.2.0-draft2 [resource-drop]cas
func hostDropCAS(cas uint32)

// held has the arguments of the call in progress, so that they escape to the heap. It is guarded by mu.
var held any

// cabiRealloc allocates memory for a part of the host's answer. It stays referenced until
// the answer is read, and then by the results that use it.
//
//go:wasmexport cabi_realloc
func cabiRealloc(old, oldSize, align, size uint32) uint32 {
	if align > 8 {
		panic("cabi_realloc: no type is aligned to more than 8 bytes")
	}
	block := make([]uint64, max(1, (uint64(size)+7)/8))
	blocks = append(blocks, block)
	if old != 0 {
		copy(bytesAt(address(unsafe.Pointer(&block[0])), size), bytesAt(old, min(oldSize, size)))
	}
	return address(unsafe.Pointer(&block[0]))
}

// bytesAt returns the memory at an address, which is in one of blocks or held.
func bytesAt(at, n uint32) []byte {
	if n == 0 {
		return nil
	}
	return unsafe.Slice((*byte)(unsafe.Pointer(uintptr(at))), n)
}

// call calls the host with mu held and reads its answer. Until then it keeps arguments
// alive and in place.
func call(arguments any, host func(result unsafe.Pointer), read func() error) error {
	mu.Lock()
	defer mu.Unlock()
	held = arguments
	area = [4]uint64{}
	host(unsafe.Pointer(&area))
	err := read()
	held, packed = nil, packed[:0]
	clear(blocks)
	blocks = blocks[:0]
	return err
}
