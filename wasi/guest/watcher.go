package guest

// Changed returns the arguments of a function that a program exports for `manykv wasm watch`, which calls it for each
// change:
//
//	//go:wasmexport wasi:keyvalue/watcher@0.2.0-draft2#on-set
//	func onSet(bucket, key, keyLen, value, valueLen uint32) {
//		b, k, v := guest.Changed(bucket, key, keyLen, value, valueLen)
//		defer b.Close()
//		// …
//	}
//
//	//go:wasmexport wasi:keyvalue/watcher@0.2.0-draft2#on-delete
//	func onDelete(bucket, key, keyLen uint32) {
//		b, k, _ := guest.Changed(bucket, key, keyLen, 0, 0)
//		defer b.Close()
//		// …
//	}
func Changed(bucket, key, keyLen, value, valueLen uint32) (b *Bucket, k string, v []byte) {
	mu.Lock()
	defer mu.Unlock()
	b = &Bucket{bucket}
	k = string(bytesAt(key, keyLen))
	v = bytesAt(value, valueLen)
	clear(blocks) // v keeps its own
	blocks = blocks[:0]
	return b, k, v
}
