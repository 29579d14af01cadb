// Package wit embeds the interfaces that `manykv wasm init` copies into a project.
//
// This package is not part of manykv's public API.
package wit

import (
	"embed"
	"io/fs"

	"github.com/manykv/manykv/wasi/internal/preview2"
)

// KeyValue has the directory draft2, with the version of wasi:keyvalue for new guests.
//
//go:embed draft2/*.wit
var KeyValue embed.FS

// WASI has the directory wit, with a file for each package of WASI that the host provides.
var WASI fs.FS = preview2.Declarations
