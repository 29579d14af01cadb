//go:build !wasip1

package guest

import (
	"errors"
	"fmt"
	"unsafe"
)

// Other platforms have no host. This file lets the package compile there, for documentation, editors and the tests of
// programs that import it.

var errNoHost = fmt.Errorf("guest: %w: build the program with GOOS=wasip1 GOARCH=wasm", errors.ErrUnsupported)

// call fails without calling any of the functions below.
func call(any, func(result unsafe.Pointer), func() error) error { return errNoHost }

func bytesAt(uint32, uint32) []byte { return nil }

func hostOpen(string, unsafe.Pointer)                                {}
func hostDropBucket(uint32)                                          {}
func hostGet(uint32, string, unsafe.Pointer)                         {}
func hostSet(uint32, string, unsafe.Pointer, uint32, unsafe.Pointer) {}
func hostDelete(uint32, string, unsafe.Pointer)                      {}
func hostExists(uint32, string, unsafe.Pointer)                      {}
func hostListKeys(uint32, uint32, string, unsafe.Pointer)            {}
func hostGetMany(uint32, unsafe.Pointer, uint32, unsafe.Pointer)     {}
func hostSetMany(uint32, unsafe.Pointer, uint32, unsafe.Pointer)     {}
func hostDeleteMany(uint32, unsafe.Pointer, uint32, unsafe.Pointer)  {}
func hostIncrement(uint32, string, int64, unsafe.Pointer)            {}
func hostNewCAS(uint32, string, unsafe.Pointer)                      {}
func hostCurrent(uint32, unsafe.Pointer)                             {}
func hostSwap(uint32, unsafe.Pointer, uint32, unsafe.Pointer)        {}
func hostDropCAS(uint32)                                             {}
