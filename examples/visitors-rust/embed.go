// Package visitors embeds the prebuilt example guest, for `manykv wasm example`.
//
// This package is not part of manykv's public API.
package visitors

import _ "embed" // for Component

// Component is visitors.wasm. `make example-guest` rebuilds it.
//
//go:embed visitors.wasm
var Component string
