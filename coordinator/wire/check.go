package wire

import "encoding/binary"

// AppendCheckAnswer appends the answer to MethodCheck, whose request is only the version:
//
//	version u8 · number of the check u64
func AppendCheckAnswer(dst []byte, number uint64) []byte {
	return binary.BigEndian.AppendUint64(append(dst, Version), number)
}

// DecodeCheckAnswer reads what AppendCheckAnswer wrote.
func DecodeCheckAnswer(b []byte) (number uint64, err error) {
	d := NewDecoder(b)
	number = d.U64()
	return number, finishWithExtensions(d)
}
