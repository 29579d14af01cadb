// Package visitors embeds the prebuilt example guest, for `manykv wasm example`.
package visitors

import _ "embed" // for Component

// Component is visitors.wasm. `make example-guest` rebuilds it.
//
//go:embed visitors.wasm
var Component string
