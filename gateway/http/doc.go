// Package httpapi gives any HTTP client access to the whole cluster through one of its nodes.
//
// This package is not meant for users: only what the public packages expose of it stays compatible.
//
// It promises:
//   - Values are sent and received as raw bytes, and each key has its own URL. A batch is one JSON request for keys of
//     any shards.
//   - A 2xx response to a write means that a majority has all of it on disk. Any other response says for each key
//     whether it was applied, was not applied, or may have been.
//   - A request fails if it has an option that it would otherwise ignore (options.go).
//   - If a bucket is replaced, each request uses either the old contents or the new.
//   - Browsers never execute stored values, and pages of other sites can neither read nor write.
//   - The OpenAPI document is generated from the table that dispatches requests (table.go).
//
// Requests over the limits, or over the node's capacity, are refused before they occupy memory. Their clients receive the
// refusal even if they are still sending (discard.go). Slow clients are disconnected.
//
// A request runs on the goroutine that net/http starts for it. Handler starts no others.
package httpapi
