package wasi

// Core modules: sections, kinds of imports and exports, forms of types, and the subsection with the module's name.
const (
	coreCustomSection    = 0
	coreTypeSection      = 1
	coreImportSection    = 2
	coreFuncSection      = 3
	coreTableSection     = 4
	coreMemorySection    = 5
	coreGlobalSection    = 6
	coreExportSection    = 7
	coreStartSection     = 8
	coreElementSection   = 9
	coreCodeSection      = 10
	coreDataSection      = 11
	coreDataCountSection = 12 // between the elements and the code, whatever its number
	coreTagSection       = 13

	coreFunc   = 0
	coreTable  = 1
	coreMemory = 2
	coreGlobal = 3
	coreTag    = 4

	formEmpty   = 0x40
	formFunc    = 0x60
	formFuncRef = 0x70
	formRefNull = 0x63 // a typed reference that may be null
	formRef     = 0x64

	coreModuleName = 0
)

// wazero trusts the counts in a module and allocates memory before it reads the items, and
// it does not limit the growth of tables. So the whole module is checked before wazero gets
// it: every count against the remaining bytes, or against a limit if its items take no
// bytes.
const (
	// maxLocals of a function is the limit of browsers.
	maxLocals = 50_000
	// maxTables and maxElements limit a module's tables and the elements of each, of 8
	// bytes: a table holds the functions whose addresses a program takes.
	maxTables   = 16
	maxElements = 1 << 20
)

// coreSection checks the body of a section, except those that rewriter.section
// rewrites. Its constants may read the first globals, which are the imported ones.
func (r *wasmReader) coreSection(id byte, globals uint32) {
	switch id {
	case coreTypeSection:
		r.each(r.coreType)
	case coreFuncSection:
		r.skip("*u")
	case coreMemorySection:
		r.each(r.coreLimits)
	case coreGlobalSection:
		r.each(func() {
			r.coreValueType()
			r.byte() // mutable
			r.constant(globals)
		})
	case coreStartSection, coreDataCountSection:
		r.u32()
	case coreElementSection:
		r.each(func() { r.elements(globals) })
	case coreDataSection:
		r.each(func() { r.segment(globals) })
	case coreTagSection:
		r.uses(featureExceptions)
		r.fail("a section of tags")
	default:
		r.fail("unknown section")
	}
}

// coreExports skips the export section of a module with a number of globals. It must not export the added ones.
func (r *wasmReader) coreExports(globals uint32) {
	r.each(func() {
		r.bytes() // the name
		kind := r.byte()
		r.usesMemory = r.usesMemory || kind == coreMemory
		if index := r.u32(); kind == coreGlobal && index >= globals {
			r.fail("an export of global %d, there are %d", index, globals)
		}
	})
}

// coreType skips the type of a function.
func (r *wasmReader) coreType() {
	if form := r.byte(); form != formFunc {
		r.uses(typeFeature(form))
		r.fail("a type of form %#02x, want %#02x, a function's", form, formFunc)
	}
	r.each(r.coreValueType)
	r.each(r.coreValueType)
}

// constant skips a constant expression, which may read the first globals. With extended constants wazero would allow
// the others too, including the added ones, but it does not check that they are initialized.
func (r *wasmReader) constant(globals uint32) {
	for r.left() > 0 {
		op := r.byte()
		if op == opEnd {
			return
		}
		if op == opGlobalGet && r.peekU32() >= globals {
			r.uses(featureGlobalConstants)
			r.fail("a constant reads global %d, but %d are imported", r.peekU32(), globals)
		}
		r.immediates(op)
	}
	r.fail("an expression without an end")
}

// elements skips an element segment, whose form is encoded in three bits.
func (r *wasmReader) elements(globals uint32) {
	const passive, explicit, expressions = 1, 2, 4
	form := r.u32()
	if form > 7 {
		r.fail("a segment of elements of form %d, want 0 to 7", form)
	}
	if form&passive == 0 {
		if form&explicit != 0 {
			r.u32() // the table
		}
		r.constant(globals)
	}
	switch {
	case form&expressions != 0:
		if form&(passive|explicit) != 0 {
			r.coreValueType()
		}
		r.each(func() { r.constant(globals) })
	default:
		if form&(passive|explicit) != 0 {
			r.byte() // the kind: functions
		}
		r.skip("*u")
	}
}

// segment skips a data segment.
func (r *wasmReader) segment(globals uint32) {
	switch form := r.u32(); form {
	case 0:
		r.usesMemory = true
		r.constant(globals)
	case 1: // passive
	case 2:
		r.usesMemory = true
		r.u32() // the memory
		r.constant(globals)
	default:
		r.fail("a segment of data of form %d, want 0 to 2", form)
	}
	r.bytes()
}

// locals skips the locals of a function.
func (r *wasmReader) locals() {
	total := uint64(0)
	r.each(func() {
		total += uint64(r.u32())
		r.coreValueType()
	})
	if total > maxLocals {
		r.exceeds("a function of %d locals, at most %d are allowed", total, maxLocals)
	}
}

// tables copies the table section and sets a maximum for each table.
func (r *wasmReader) tables() []byte {
	const hasMax = 1
	n := r.count()
	if n > maxTables {
		r.exceeds("%d tables, at most %d are allowed", n, maxTables)
	}
	out := appendU32(nil, uint32(n))
	for range n {
		if r.peek() == formEmpty { // it has an initial value
			r.uses(featureTypedReferences)
			r.fail("a table with an initial value")
		}
		from := r.at
		r.coreValueType()
		out = append(out, r.data[from:r.at]...)
		flags := r.byte()
		r.uses(limitsFeature(flags))
		minSize := r.u32()
		maxSize := uint32(maxElements)
		if flags == hasMax {
			maxSize = min(maxSize, r.u32())
		} else if flags != 0 {
			r.fail("a table with limits of form %#02x, want 0 or 1", flags)
		}
		if minSize > maxElements {
			r.exceeds("a table of %d elements, at most %d are allowed", minSize, maxElements)
		}
		out = appendU32(appendU32(append(out, hasMax), minSize), max(minSize, maxSize))
		if r.err != nil {
			return nil
		}
	}
	return out
}

// names checks the custom section "name", which improves messages, and reports whether it
// is valid. If not, it is dropped.
func (r *wasmReader) names() bool {
	for r.left() > 0 {
		id := r.byte()
		sub := wasmReader{data: r.bytes()}
		switch id {
		case coreModuleName:
			sub.bytes()
		case 1: // function names
			sub.skip("*un")
		case 2: // local names
			sub.skip("*u*un")
		default:
			sub.at = len(sub.data)
		}
		if r.err != nil || sub.finish() != nil {
			return false
		}
	}
	return true
}

// renameImports copies the import section, with the names that rename returns for each import.
func (r *wasmReader) renameImports(rename func(module, name string, kind byte) (string, string)) []byte {
	out := appendU32(nil, r.peekU32())
	r.each(func() {
		module := string(r.bytes())
		name := string(r.bytes())
		kind := r.peek()
		from := r.at
		r.coreImportType()
		if r.err == nil {
			module, name = rename(module, name, kind)
			out = append(out, entry(module, name, r.data[from:r.at]...)...)
		}
	})
	return out
}

// coreImportType skips the type of an import.
func (r *wasmReader) coreImportType() {
	switch kind := r.byte(); kind {
	case coreFunc:
		r.u32()
	case coreTable:
		r.coreValueType()
		r.coreLimits()
	case coreMemory:
		r.coreLimits()
	case coreGlobal:
		r.coreValueType()
		r.byte() // mutable
	case coreTag:
		r.uses(featureExceptions)
		r.byte()
		r.u32()
	default:
		r.fail("import of %#02x is unknown", kind)
	}
}

// coreValueType skips a value type: one byte, followed by a heap type for typed
// references.
func (r *wasmReader) coreValueType() {
	form := r.byte()
	r.uses(typeFeature(form))
	if form == formRefNull || form == formRef {
		r.uses(featureTypedReferences)
		r.heapType()
	}
}

// heapType skips what a reference refers to: an abstract type of one byte, or the index of a type.
func (r *wasmReader) heapType() {
	if isForm(r.peek()) {
		r.uses(typeFeature(r.byte()))
		return
	}
	r.uses(featureTypedReferences)
	r.leb(33)
}

// isForm reports whether a byte is the form of a type, and not the start of an index. Forms are negative in LEB128.
func isForm(b byte) bool { return b&0xc0 == 0x40 }

// coreLimits skips the limits of a memory or table.
func (r *wasmReader) coreLimits() {
	const hasMax, hasPageSize = 0x01, 0x08
	flags := r.byte()
	r.uses(limitsFeature(flags))
	r.leb(64)
	if flags&hasMax != 0 {
		r.leb(64)
	}
	if flags&hasPageSize != 0 {
		r.u32()
	}
}
