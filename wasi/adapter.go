package wasi

import "github.com/tetratelabs/wazero/api"

// The adapter is a small WebAssembly module between a guest and the host's functions. Strings and lists in an answer
// must be written to memory allocated by the guest, with one call of its cabi_realloc for each: 201 for a get-many of
// 100 keys. Such a call takes 80 ns from Go and next to nothing from WebAssembly. So the adapter calls the host's
// function, which returns the number of blocks that it needs, and writes their sizes and alignments to the adapter's
// memory. For each block, the adapter calls cabi_realloc and replaces the size with the address. Then it calls
// `finish`, and the host fills the blocks. One block for everything would not do, because guests free strings and lists
// separately.
//
// The guest imports the adapter's functions, so it is instantiated after the adapter. Therefore the adapter calls
// cabi_realloc through a table, which a third module, the link, fills when the guest is instantiated. Adapter and link
// are the same for all guests.

// Names between our modules; guests cannot import them.
const (
	hostModule  = "manykv"
	guestModule = "guest" // the link imports the guest under this name
	finishName  = "finish"
	reallocName = "cabi_realloc"
	tableName   = "table"
	memoryName  = "memory"
	blockBytes  = 8 // in the adapter's memory: u32 size, then the address; u32 alignment
)

// Signatures of the functions between our modules.
var (
	reallocParams = []api.ValueType{i32, i32, i32, i32}
	oneWord       = []api.ValueType{i32}
)

// hostName returns the name under which the adapter imports the host's function i. It
// must be unique, because dialects have functions of the same name.
func hostName(i int) string {
	return functions[i].iface + "#" + functions[i].name + "#" + string(rune('a'+i))
}

// adapter returns the adapter's module for a dialect.
func adapter(d dialect) []byte {
	var m moduleWriter
	var ours []int // indices in functions
	for i := range functions {
		if functions[i].of(d) {
			ours = append(ours, i)
		}
	}
	for _, i := range ours {
		m.importFunc(hostModule, hostName(i), m.typeOf(functions[i].params(), functions[i].results()))
	}
	finish := uint32(len(ours))
	m.importFunc(hostModule, finishName, m.typeOf(nil, nil))

	lowering := m.define(m.typeOf(oneWord, nil), m.lowering(finish))
	for at, i := range ours {
		f := &functions[i]
		if f.area.size == 0 {
			m.export(f.name, coreFunc, uint32(at)) // nothing to lower
			continue
		}
		var code []byte
		for p := range f.params() {
			code = append(code, opLocalGet)
			code = appendU32(code, uint32(p))
		}
		code = appendU32(append(code, opCall), uint32(at))
		code = appendU32(append(code, opCall), lowering)
		m.export(f.name, coreFunc, m.define(m.typeOf(f.params(), nil), body(code)))
	}
	m.table, m.memory = true, true
	m.export(tableName, coreTable, 0)
	m.export(memoryName, coreMemory, 0)
	return m.bytes()
}

// lowering returns the adapter's own function. Its parameter is the number of blocks,
// local 1 the address of the current one, local 2 the end of them.
//
//	for p := 0; p != 8*n; p += 8 { mem[p] = realloc(0, 0, mem[p+4], mem[p]) }
//	if n != 0 { finish() }
func (m *moduleWriter) lowering(finish uint32) []byte {
	code := []byte{
		1, 2, i32, // locals: two of i32
		opLocalGet, 0, 0x45, // i32.eqz
		opIf, formEmpty, 0x0f, opEnd, // if return end
		opLocalGet, 0, opI32Const, 3, 0x74, opLocalSet, 2, // end = n << 3
		opLoop, formEmpty,
		opLocalGet, 1,
		opI32Const, 0, opI32Const, 0,
		opLocalGet, 1, 0x28, 2, 4, // i32.load offset=4: the alignment
		opLocalGet, 1, 0x28, 2, 0, // i32.load: the size
		opI32Const, 0, opCallTable,
	}
	code = appendU32(code, m.typeOf(reallocParams, oneWord))
	code = append(code, 0, // in table 0
		0x36, 2, 0, // i32.store: the address
		opLocalGet, 1, opI32Const, blockBytes, 0x6a, opLocalTee, 1, // p += 8
		opLocalGet, 2, 0x47, // i32.ne
		0x0d, 0, // br_if 0: again
		opEnd)
	return append(appendU32(append(code, opCall), finish), opEnd)
}

// link returns the module that puts a guest's cabi_realloc into an adapter's table.
func link() []byte {
	var m moduleWriter
	m.importFunc(guestModule, reallocName, m.typeOf(reallocParams, oneWord))
	m.imports = append(m.imports, entry(hostModule, tableName, coreTable, formFuncRef, 1, 1, 1))
	m.elements = [][]byte{{0, opI32Const, 0, opEnd, 1, 0}} // table 0 from 0 on: function 0
	return m.bytes()
}
