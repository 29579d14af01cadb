//go:build !linux

package wasi

import "errors"

// On other systems, each instance gets new memory from Go's heap.

func mapMemory(int) ([]byte, error) { return nil, errors.ErrUnsupported }

func unmapMemory([]byte) error { return errors.ErrUnsupported }
