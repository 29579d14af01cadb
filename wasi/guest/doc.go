// Package guest lets WebAssembly programs in Go call wasi:keyvalue, version
// 0.2.0-draft2:
//
//	b, err := guest.Open("")
//	err = b.SetMany([]guest.Pair{{Key: "a", Value: []byte("1")}, {Key: "b", Value: []byte("2")}})
//	pairs, err := b.GetMany([]string{"b", "none", "a"}) // in this order; nil for none
//
// This package is part of manykv's public API, and stays compatible across releases.
//
// It needs GOOS=wasip1 GOARCH=wasm and is empty on other platforms. `manykv wasm run` and
// package wasi run programs built with it and, built with -buildmode=c-shared, single
// functions (ReturnString, ReturnResult). It cannot be used in a component: see
// docs/wasm.md.
//
// Each call makes one call to the host, and the program owns the results. Errors are
// ErrNoSuchStore, ErrAccessDenied, *OtherError and, from Swap, *ConflictError. It is safe
// for concurrent use; calls are serialized, since a guest has one thread.
//
// It does not validate arguments. The host stops a guest that passes a key or identifier
// that is not valid UTF-8, or uses a closed Bucket or CAS.
//
// It exports cabi_realloc, with which the host allocates memory for answers: programs that
// use this package must not export it themselves.
package guest
