// Package wire defines the messages between callers and nodes, and their encoding.
//
// This package is not meant for users: only what the public packages expose of it stays compatible.
//
// The encoding is stable: a byte that a released version reads or writes keeps its meaning, which
// golden bytes in the tests verify. Later versions add methods and operations, or use values that
// older versions refuse. Every message begins with Version, and nothing follows its last field,
// except for the extensions of administrative messages (extensions.go).
//
// The answers of MethodStatus and MethodTop are JSON, whose readers ignore unknown fields. So figures
// for operators are added there, and an absent field must mean that the node does not report it.
//
// Decoders check counts before they allocate, and return codec.ErrMalformed for anything unknown.
// Decoded requests share the memory of the encoded ones. Package coordinator decides how callers
// react to an answer.
//
// A node decodes a request in this order:
//
//	method (methods.go) ─► level, filter (level.go, filter.go) ─► parts of shards (request.go) ─► Answer (answer.go)
//	                                                         └─► a whole batch (batch.go) ─► its states (state.go)
package wire
