package guest

import "unsafe"

// The last result of an exported function, which must stay in memory.
var (
	returned     [3]uint32
	returnedText string
)

// ReturnString converts a string to the return value of an exported function:
//
//	//go:wasmexport hello
//	func hello() uint32 { return guest.ReturnString("hello") }
//
// `manykv wasm run --invoke hello --returns string` prints it.
func ReturnString(s string) uint32 {
	returnedText = s
	returned = [3]uint32{address(unsafe.Pointer(unsafe.StringData(returnedText))), uint32(len(s))}
	return address(unsafe.Pointer(&returned))
}

// ReturnResult converts s, or the text of err if not nil, to the return value of an exported
// function that returns result<string, string> (--returns result).
func ReturnResult(s string, err error) uint32 {
	tag := uint32(0)
	if err != nil {
		tag, s = 1, err.Error()
	}
	returnedText = s
	returned = [3]uint32{tag, address(unsafe.Pointer(unsafe.StringData(returnedText))), uint32(len(s))}
	return address(unsafe.Pointer(&returned))
}
