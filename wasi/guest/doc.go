// Package guest lets WebAssembly programs in Go call wasi:keyvalue, version 0.2.0-draft2. [Open] returns a [Bucket],
// whose methods read and write keys. Build and run a program like this:
//
//	GOOS=wasip1 GOARCH=wasm go build -o app.wasm .
//	manykv wasm run app.wasm --memory --bucket-map =files
//
// With -buildmode=c-shared, a program can export single functions instead: see [ReturnString], [ReturnResult] and
// [Changed]. Package [github.com/manykv/manykv/wasi] runs both kinds too.
//
// This package is part of manykv's public API, and stays compatible across releases.
//
// # Calls and errors
//
// Each call makes one call to the host, and the program owns the results. Errors are [ErrNoSuchStore],
// [ErrAccessDenied], [*OtherError] and, from [CAS.Swap], [*ConflictError]. The package is safe for concurrent use;
// calls are serialized, since a guest has one thread.
//
// It does not validate arguments. The host stops a guest that passes a key or identifier that is not valid UTF-8, or
// uses a closed Bucket or CAS.
//
// # Limits
//
// The package compiles on every platform, but outside wasip1 its calls fail with [errors.ErrUnsupported].
//
// It exports cabi_realloc, with which the host allocates memory for answers, so programs that use it must not export
// that function themselves. It cannot be part of a component: to build one, use componentize-go and the bindings that
// it generates.
package guest
