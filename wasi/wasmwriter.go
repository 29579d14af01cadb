package wasi

import (
	"bytes"
	"encoding/binary"
	"slices"

	"github.com/tetratelabs/wazero/api"
)

// moduleWriter writes a core module, limited to what the modules of this package need
// (https://webassembly.github.io/spec/core/binary/modules.html).
type moduleWriter struct {
	types, imports, funcs, exports, elements, codes [][]byte
	imported                                        uint32
	table, memory                                   bool
}

// typeOf returns the index of a function type.
func (m *moduleWriter) typeOf(params, results []api.ValueType) uint32 {
	t := appendSized(appendSized([]byte{formFunc}, params), results)
	if at := slices.IndexFunc(m.types, func(o []byte) bool { return bytes.Equal(o, t) }); at >= 0 {
		return uint32(at)
	}
	m.types = append(m.types, t)
	return uint32(len(m.types) - 1)
}

// importFunc imports a function; all imports come before the first define.
func (m *moduleWriter) importFunc(module, name string, typ uint32) {
	m.imports = append(m.imports, appendU32(entry(module, name, coreFunc), typ))
	m.imported++
}

// define adds a function and returns its index.
func (m *moduleWriter) define(typ uint32, code []byte) uint32 {
	m.funcs = append(m.funcs, appendU32(nil, typ))
	m.codes = append(m.codes, appendSized(nil, code))
	return m.imported + uint32(len(m.funcs)) - 1
}

func (m *moduleWriter) export(name string, kind byte, index uint32) {
	m.exports = append(m.exports, appendU32(append(appendSized(nil, name), kind), index))
}

func (m *moduleWriter) bytes() []byte {
	out := []byte(corePreamble)
	section := func(id byte, items [][]byte) {
		if len(items) > 0 {
			out = appendSection(out, id, append(appendU32(nil, uint32(len(items))), slices.Concat(items...)...))
		}
	}
	section(coreTypeSection, m.types)
	section(coreImportSection, m.imports)
	section(coreFuncSection, m.funcs)
	if m.table {
		section(coreTableSection, [][]byte{{formFuncRef, 1, 1, 1}}) // exactly one element
	}
	if m.memory {
		section(coreMemorySection, [][]byte{{0, 1}}) // a page, and as many as the runtime allows
	}
	section(coreExportSection, m.exports)
	section(coreElementSection, m.elements)
	section(coreCodeSection, m.codes)
	return out
}

// body returns the body of a function without locals.
func body(code []byte) []byte { return append(append([]byte{0}, code...), opEnd) }

// entry is an import: two names, then what it is.
func entry(module, name string, description ...byte) []byte {
	return append(appendSized(appendSized(nil, module), name), description...)
}

// appendSized appends the length of a name or of bytes, and their content.
func appendSized[T string | []byte](dst []byte, content T) []byte {
	return append(appendU32(dst, uint32(len(content))), content...)
}

func appendSection(dst []byte, id byte, body []byte) []byte {
	return appendSized(append(dst, id), body)
}

// appendU32 appends a number as LEB128.
func appendU32(dst []byte, n uint32) []byte { return binary.AppendUvarint(dst, uint64(n)) }

// appendS32 appends a number as signed LEB128.
func appendS32(dst []byte, n int32) []byte {
	for n < -64 || n > 63 {
		dst = append(dst, byte(n&0x7f)|0x80)
		n >>= 7
	}
	return append(dst, byte(n&0x7f))
}
