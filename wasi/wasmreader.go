package wasi

import (
	"fmt"
	"math"
	"unicode/utf8"
)

// wasmReader reads the primitives of WebAssembly's binary format, for modules and components. After the first error it
// behaves as at the end of the input, so callers can read everything and check err afterwards. The returned slices
// alias the input.
type wasmReader struct {
	data []byte // the binary up to the end of this reader, so positions are those in the binary
	at   int    // position of the next byte, never beyond data
	err  error
	// unsupported is a feature or limit for which the host may refuse a valid core module: see features.go.
	unsupported error
	// usesMemory is set once an instruction, export or data segment has referred to a memory.
	usesMemory bool
	// onTypeIndex, if set, is called after each index of a type in the definition of a component's type. start is the
	// position of the index. byAlias is set where the type of an instance or component refers to the enclosing
	// component; its other indices are local.
	onTypeIndex func(start int, index uint32, byAlias bool)
}

func (r *wasmReader) left() int { return len(r.data) - r.at }

func (r *wasmReader) fail(format string, args ...any) {
	if r.err == nil {
		r.err = fmt.Errorf("byte %d: %s", r.at, fmt.Sprintf(format, args...))
	}
	r.at = len(r.data)
}

// take reads n bytes.
func (r *wasmReader) take(n uint32) []byte {
	if uint64(n) > uint64(r.left()) {
		r.fail("needs %d bytes, %d are left", n, r.left())
		return nil
	}
	r.at += int(n)
	return r.data[r.at-int(n) : r.at : r.at]
}

// byte reads one byte; 0 after an error.
func (r *wasmReader) byte() byte {
	if b := r.take(1); b != nil {
		return b[0]
	}
	return 0
}

// peek returns the next byte without reading it; 0 at the end.
func (r *wasmReader) peek() byte {
	if r.left() == 0 {
		return 0
	}
	return r.data[r.at]
}

// leb reads an unsigned LEB128 number of at most the given bits.
func (r *wasmReader) leb(bits int) uint64 {
	var v uint64
	for shift := 0; shift < bits; shift += 7 {
		b := r.byte()
		if part := b & 0x7f; bits-shift < 7 && part>>(bits-shift) != 0 {
			break
		}
		v |= uint64(b&0x7f) << shift
		if b < 0x80 {
			return v
		}
	}
	r.fail("an integer of more than %d bits", bits)
	return 0
}

func (r *wasmReader) u32() uint32 { return uint32(r.leb(32)) }

// typeIndex reads an index where an opcode is also possible. Both are encoded as signed
// LEB128 of 33 bits: indices are not negative, opcodes are.
func (r *wasmReader) typeIndex() uint32 {
	v := r.leb(33)
	if r.err == nil && (v > math.MaxUint32 || r.data[r.at-1]&0x40 != 0) {
		r.fail("want the index of a type, got opcode %#02x", r.data[r.at-1])
	}
	return uint32(v)
}

// bytes reads a length and that many bytes.
func (r *wasmReader) bytes() []byte { return r.take(r.u32()) }

// name reads a string that must be UTF-8.
func (r *wasmReader) name() string {
	b := r.bytes()
	if !utf8.Valid(b) {
		r.fail("a name that is not valid UTF-8: %.40q", b)
	}
	return string(b)
}

// count reads the number of items that follow. An item has at least one byte, so a count
// above the remaining bytes is an error, before anything is allocated for it.
func (r *wasmReader) count() int {
	n := r.u32()
	if uint64(n) > uint64(r.left()) {
		r.fail("%d items, but %d bytes are left", n, r.left())
		return 0
	}
	return int(n)
}

// peekU32 returns the next integer without reading it.
func (r *wasmReader) peekU32() uint32 {
	ahead := *r
	return ahead.u32()
}

// each reads a vector: item is called to read each item, until an error.
func (r *wasmReader) each(item func()) {
	for n := r.count(); n > 0 && r.err == nil; n-- {
		item()
	}
}

// finish returns the first error, or one if bytes are left over.
func (r *wasmReader) finish() error {
	if r.left() > 0 {
		r.fail("%d bytes are left over", r.left())
	}
	return r.err
}

// wasmSection is one section of a module or component.
type wasmSection struct {
	id   byte
	body *wasmReader
}

// sections reads sections to the end of the input, until visit returns an error.
func (r *wasmReader) sections(visit func(wasmSection) error) error {
	for r.left() > 0 {
		id, size := r.byte(), r.u32()
		start := r.at
		r.take(size)
		if r.err != nil {
			return fmt.Errorf("section %d: %w", id, r.err)
		}
		if err := visit(wasmSection{id, &wasmReader{data: r.data[:r.at:r.at], at: start}}); err != nil {
			return err
		}
	}
	return nil
}
