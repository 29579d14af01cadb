// Package wasi runs WebAssembly guests that call wasi:keyvalue, on wazero.
//
// [Open] creates a [Host], which owns the compiled code. [Host.Compile] turns a core module or a component into a
// [Guest], which can be instantiated any number of times, concurrently. An [Instance] has a guest's memory and handles,
// for one goroutine at a time. A [Process] gives it buckets: those of a cluster with [Buckets], or those in memory with
// [NewMemory]. A [Watcher] calls a guest for the changes of a bucket.
//
// To serve HTTP with a guest, use [github.com/manykv/manykv/wasi/web]. To write one in Go, use
// [github.com/manykv/manykv/wasi/guest].
//
// This package is part of manykv's public API, and stays compatible across releases.
//
// # Promises
//
// The host provides the interfaces store, batch and atomics in the versions 0.2.0-draft and
// 0.2.0-draft2, as defined by the WIT in wasi/wit. One call of a guest is one call of a
// Bucket, so get-many, set-many and delete-many take one round trip; order and length are
// preserved; errors map to the cases of the variant. A guest that violates the canonical
// ABI (a pointer outside its memory, invalid UTF-8, an unknown handle) is stopped without
// an answer. So is one whose context ends, whether in a loop, in a call, or waiting for
// standard input; only a single fill or copy of its memory is not interrupted. An
// instance's handles are freed with it. A guest sees the directories of Process.Dirs and no
// other files.
//
// A named import, such as `import orders: wasi:keyvalue/store`, is the same as an import of
// its interface: the name does not select a bucket.
//
// Spin's fermyon:spin/key-value@2.0.0 opens the same buckets, and its variables@2.0.0 reads the
// configuration. Guests also have WASI preview 1 and 0.2, wasi:logging and wasi:config, with
// the arguments, streams, directories, hosts, log and configuration that a Process gives them.
//
// # Unsupported guests
//
// Guests may use WebAssembly 2.0 and extended constants. The host refuses other features, such as exceptions and tail
// calls, as well as composed components, components of several linked modules, strings that are not UTF-8, and WASI 0.3.
// The error says which of these applies. The host also refuses guests that import unknown functions, with an [ImportError],
// unless [Config.TrapUnknownImports] is set. [Plug] prepares such components for other hosts.
//
// # Implementation
//
// The path of a call: a guest's import is a function of the adapter (adapter.go), a small
// module between guest and host. It calls the host's function (listed in functions.go,
// implemented in store.go, batch.go and atomics.go), which lifts the arguments from the
// guest's memory (lift.go), calls the Bucket and lowers the answer (lower.go): it returns
// how much memory the answer needs, the adapter makes the guest allocate it, and the host
// fills it.
package wasi
