//go:build !unix

package fsm

import "github.com/cockroachdb/pebble/v2/vfs"

func mapTrace(vfs.File) []byte { return nil }

func unmapTrace([]byte) {}
