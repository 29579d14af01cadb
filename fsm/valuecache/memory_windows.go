package valuecache

import (
	"unsafe"

	"golang.org/x/sys/windows"
)

// allocate returns zeroed memory that Go does not manage.
func allocate(size int) ([]byte, error) {
	address, err := windows.VirtualAlloc(0, uintptr(size), windows.MEM_RESERVE|windows.MEM_COMMIT, windows.PAGE_READWRITE)
	if err != nil {
		return nil, err
	}
	return unsafe.Slice((*byte)(unsafe.Add(nil, address)), size), nil
}

func deallocate(memory []byte) error {
	return windows.VirtualFree(addressOf(memory), 0, windows.MEM_RELEASE)
}

// discard tells the operating system that the contents of some memory are no longer needed.
func discard(memory []byte) {
	_, _ = windows.VirtualAlloc(addressOf(memory), uintptr(len(memory)), windows.MEM_RESET, windows.PAGE_READWRITE) // after a failure, the memory just stays resident
}

func addressOf(memory []byte) uintptr { return uintptr(unsafe.Pointer(unsafe.SliceData(memory))) }
