package wasi

import "bytes"

// A guest's table has each function whose address it takes: 8,000 in JavaScript, of which a request calls few. wazero
// fills it for each instance, with three allocations per element, which takes as long as the request itself. So a
// large table starts empty, and an element is set when it is first called. Each call_indirect is preceded by a call of
// the first of two added functions:
//
//	prepare(i): if table[i] == null { table[i] = element(i) }; return i
//	element(i): switch i { case 1: return ref.func f1; case 2: …; default: return null }
//
// This is invisible to a guest that uses its table only for calls. Other guests are left as they are.

// A table is filled lazily if its segment has between these numbers of elements. Smaller ones take little time, and for
// larger ones the function `element` would take long to compile.
const minLazyElements, maxLazyElements = 1000, 50_000

// Instructions that are written or looked for.
const (
	opBranchTable   = 0x0e
	opReturn        = 0x0f
	opTailCallTable = 0x13
	opTableGet      = 0x25
	opTableSet      = 0x26
	opRefNull       = 0xd0
	opRefIsNull     = 0xd1
	opRefFunc       = 0xd2
	bulkTableInit   = 12 // after opBulk: the first of the instructions for tables
)

// lazyTable returns a core module whose table is filled on demand, or the original if that is not possible or not
// worthwhile. It leaves all errors to the steps that follow.
func lazyTable(module []byte) []byte {
	if !bytes.HasPrefix(module, []byte(corePreamble)) {
		return module
	}
	var bodies [coreDataCountSection + 1][]byte
	r := wasmReader{data: module, at: preambleSize}
	again := r
	err := r.sections(func(s wasmSection) error {
		if s.id == coreCustomSection {
			return nil
		}
		if int(s.id) >= len(bodies) || bodies[s.id] != nil {
			s.body.fail("an unknown or repeated section")
			return s.body.err
		}
		bodies[s.id] = s.body.data[s.body.at:]
		return nil
	})
	if err != nil {
		return module
	}
	t := planTable(bodies[:])
	if t == nil {
		return module
	}
	out := append(make([]byte, 0, len(module)+len(module)/16), corePreamble...)
	err = again.sections(func(s wasmSection) error {
		out = t.appendSection(out, s)
		return s.body.err
	})
	if err != nil {
		return module
	}
	return out
}

// tablePlan has what is needed to rewrite a module for a lazy table. An invalid module that names an index just past
// its own functions reaches the added ones, which only change its own table.
type tablePlan struct {
	offset   uint32   // position of the first element in the table
	elements []uint32 // the functions in the table
	types    uint32   // index of the first added type
	prepare  uint32   // index of the first added function
}

// planTable reads a module's sections, which are indexed by id. It returns nil if the table must stay as it is.
func planTable(bodies [][]byte) *tablePlan {
	read := func(id byte) *wasmReader { return &wasmReader{data: bodies[id]} }
	t := &tablePlan{types: read(coreTypeSection).u32(), prepare: read(coreFuncSection).u32()}
	t.offset, t.elements = tableElements(read(coreTableSection), read(coreElementSection))
	if t.elements == nil || t.types == 0 || t.prepare == 0 || bodies[coreCodeSection] == nil {
		return nil
	}
	foreign := false
	read(coreImportSection).renameImports(func(module, name string, kind byte) (string, string) {
		t.prepare++
		foreign = foreign || kind != coreFunc
		return module, name
	})
	if foreign {
		return nil
	}
	return t
}

// appendSection appends a section with its changes. It sets the error of s.body if the table cannot be lazy.
func (t *tablePlan) appendSection(out []byte, s wasmSection) []byte {
	body := s.body.data[s.body.at:]
	switch s.id {
	case coreTypeSection:
		body = extended(body, 2, []byte{formFunc, 1, i32, 1, i32, formFunc, 1, i32, 1, formFuncRef})
	case coreFuncSection:
		body = extended(body, 2, appendU32(appendU32(nil, t.types), t.types+1))
	case coreElementSection:
		body = appendU32([]byte{1, 3, 0}, uint32(len(t.elements))) // one segment that only permits ref.func
		for _, f := range t.elements {
			body = appendU32(body, f)
		}
	case coreCodeSection:
		// The code is large, so it is written in place. Its size follows later, in an LEB128 that is padded to five bytes.
		out = append(out, s.id, 0x80, 0x80, 0x80, 0x80, 0)
		from := len(out)
		out = t.appendCode(out, s.body)
		for i, b := range appendU32(nil, uint32(len(out)-from)) {
			out[from-5+i] |= b
		}
		return out
	}
	return appendSection(out, s.id, body)
}

// tableElements returns the functions in a module's table, and the position of the first. It returns nil unless there is
// one table, and one active segment of a suitable size that fits it.
func tableElements(tables, segments *wasmReader) (offset uint32, elements []uint32) {
	if tables.u32() != 1 || tables.byte() != formFuncRef {
		return 0, nil
	}
	tables.byte() // whether it has a maximum
	size := tables.u32()
	if segments.u32() != 1 {
		return 0, nil
	}
	offset, ok := segments.constantOffset()
	n := segments.count()
	if !ok || n < minLazyElements || n > maxLazyElements || uint64(offset)+uint64(n) > uint64(size) {
		return 0, nil
	}
	for range n {
		elements = append(elements, segments.u32())
	}
	if segments.finish() != nil {
		return 0, nil
	}
	return offset, elements
}

// appendCode appends the body of the code section, with a call of `prepare` before each call_indirect, and with the added
// functions. It sets the error of r if the code uses its table in any other way.
func (t *tablePlan) appendCode(out []byte, r *wasmReader) []byte {
	n := r.count()
	out = appendU32(out, uint32(n)+2)
	var function []byte
	for range n {
		f := wasmReader{data: r.bytes()}
		f.locals()
		function = function[:0]
		copied := 0
		for f.left() > 0 {
			op := f.byte()
			switch {
			case op == opCallTable:
				function = append(function, f.data[copied:f.at-1]...)
				function = appendU32(append(function, opCall), t.prepare)
				copied = f.at - 1
			case op == opTableGet, op == opTableSet, op == opTailCallTable, op == opBulk && f.peekU32() >= bulkTableInit:
				f.fail("another use of the table")
			}
			f.immediates(op)
		}
		if f.err != nil {
			r.fail("a function: %v", f.err)
			return out
		}
		function = append(function, f.data[copied:]...)
		out = appendSized(out, function)
	}
	if r.finish() != nil {
		return out
	}
	return appendSized(appendSized(out, prepareFunction(t.prepare+1)), elementFunction(t.offset, t.elements))
}

// prepareFunction returns the body of `prepare`. For an index outside the table, it traps as call_indirect would.
func prepareFunction(element uint32) []byte {
	code := []byte{opLocalGet, 0, opTableGet, 0, opRefIsNull, opIf, formEmpty, opLocalGet, 0, opLocalGet, 0, opCall}
	return body(append(appendU32(code, element), opTableSet, 0, opEnd, opLocalGet, 0))
}

// elementFunction returns the body of `element`. It has a block for each case, and one for the default.
func elementFunction(offset uint32, elements []uint32) []byte {
	code := bytes.Repeat([]byte{opBlock, formEmpty}, len(elements)+1)
	code = appendS32(append(code, opLocalGet, 0, opI32Const), int32(offset))
	code = appendU32(append(code, opI32Sub, opBranchTable), uint32(len(elements)))
	for depth := range uint32(len(elements) + 1) {
		code = appendU32(code, depth)
	}
	for _, f := range elements {
		code = append(appendU32(append(code, opEnd, opRefFunc), f), opReturn)
	}
	return body(append(code, opEnd, opRefNull, formFuncRef))
}
