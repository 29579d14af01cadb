// Package visitors embeds the source of the example, for `manykv wasm init js`.
//
// This package is not part of manykv's public API.
package visitors

import "embed"

// Project has the files of the example, except the WIT that it links to.
//
//go:embed app.js keyvalue.js rolldown.config.js package.json wit/world.wit wit/deps/http.wit
var Project embed.FS
