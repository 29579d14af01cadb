// Package lua runs the scripts of Redis's EVAL in Redis's own Lua 5.1, which is compiled to WebAssembly (make lua). It
// knows nothing of stores: a script's commands go to a function of the caller.
//
// This package is not meant for users: only what the public packages expose of it stays compatible.
//
// A script can neither harm the process nor see another one. It has no access to files, the network or Go, its run time
// and memory are limited, and each run begins with the same memory. Loops return to Go at short intervals, so that
// the garbage collector does not wait for them (wasi/interrupt.go).
//
// An interpreter in Go would start faster. But gopher-lua computes some results wrongly and cannot limit its memory,
// and later versions of Lua differ from Redis's in integers, environments and error messages.
//
// The folder wasm has the functions of Redis's server that its scripting code calls, and what replaces longjmp and files.
package lua
