package wasi

// anyLEB skips an LEB128 number of at most 64 bits, signed or unsigned.
func (r *wasmReader) anyLEB() {
	for range 10 {
		if r.byte() < 0x80 {
			return
		}
	}
	r.fail("a number of more than 64 bits")
}

// Instructions that are written, or not just skipped.
const (
	opUnreachable = 0x00
	opBlock       = 0x02
	opLoop        = 0x03
	opIf          = 0x04
	opElse        = 0x05
	opEnd         = 0x0b
	opBranch      = 0x0c
	opBranchIf    = 0x0d
	opCall        = 0x10
	opCallTable   = 0x11
	opDrop        = 0x1a
	opLocalGet    = 0x20
	opLocalSet    = 0x21
	opLocalTee    = 0x22
	opGlobalGet   = 0x23
	opGlobalSet   = 0x24
	opMemoryGrow  = 0x40
	opI32Const    = 0x41
	opI32LeS      = 0x4c
	opI32Sub      = 0x6b
	opI32Or       = 0x72
	opI32ShrU     = 0x76
	opBulk        = 0xfc // the first byte of those that fill and copy
)

// checked appends a function's body to dst, with the checks inserted: see
// interrupt.go.
func (r *wasmReader) checked(dst []byte, c *checks) []byte {
	r.locals()
	dst = append(append(dst, r.data[:r.at]...), c.check...)
	s := stretch{open: make([]openBlock, 1, 16)}
	for r.left() > 0 && r.err == nil && len(s.open) > 0 {
		from := r.at
		op := r.byte()
		if s.full(op) {
			dst = append(dst, c.check...)
			s.length = 0
		}
		before, after := c.around(op, r)
		s.follow(op, *r)
		r.immediates(op)
		dst = append(dst, before...)
		dst = append(dst, r.data[from:r.at]...)
		dst = append(dst, after...)
	}
	if r.err == nil && (len(s.open) > 0 || r.left() > 0) {
		r.fail("a function whose blocks and ends do not match")
	}
	return dst
}

// around returns the code to insert before and after an instruction. r is after its opcode, and stays there.
func (c *checks) around(op byte, r *wasmReader) (before, after []byte) {
	switch op {
	case opLoop:
		return nil, c.check
	case opGlobalGet, opGlobalSet:
		if index := r.peekU32(); index >= c.globals { // the guest must not use the variables that were added
			r.fail("global %d, there are %d", index, c.globals)
		}
	case opCall:
		if r.peekU32() < c.imports {
			return c.stop, nil
		}
	case opCallTable:
		return c.stop, nil
	case opBulk:
		if sized(r.peek()) {
			return c.weigh, c.check
		}
	case opMemoryGrow:
		return nil, c.grown
	}
	return nil, nil
}

// sized reports whether the top operand of an instruction that begins with 0xfc is a number
// of bytes or elements: memory.init, .copy and .fill, table.init, .copy, .grow and
// .fill.
func sized(op byte) bool {
	return op == 8 || op == 10 || op == 11 || op == 12 || op == 14 || op == 15 || op == 17
}

// immediates skips what follows an opcode of coreFeatures.
func (r *wasmReader) immediates(op byte) {
	switch {
	case op == opBlock, op == opLoop, op == opIf:
		r.blockType()
	case op == opBranch, op == opBranchIf, op == opCall,
		op >= 0x20 && op <= 0x26,     // local.*, global.*, table.get, table.set
		op == opI32Const, op == 0x42, // i64.const
		op == 0xd2: // ref.func
		r.anyLEB()
	case op == 0x3f, op == opMemoryGrow: // memory.size
		r.usesMemory = true
		r.anyLEB()
	case op == 0xd0: // ref.null
		r.heapType()
	case op == opCallTable:
		r.skip("uu")
	case op >= 0x28 && op <= 0x3e: // loads and stores
		r.memoryOperand()
	case op == 0x0e: // br_table
		r.skip("*u")
		r.u32()
	case op == 0x1c: // select of types
		r.each(r.coreValueType)
	case op == 0x43: // f32.const
		r.take(4)
	case op == 0x44: // f64.const
		r.take(8)
	case op == opBulk:
		r.bulk(r.secondOpcode())
	case op == 0xfd:
		r.vector(r.secondOpcode())
	case op <= 0x01, op == opElse, op == opEnd, op == 0x0f, op == 0x1a, op == 0x1b, op >= 0x45 && op <= 0xc4, op == 0xd1:
	default:
		r.uses(instructionFeature(op))
		r.fail("unknown instruction %#x", op)
	}
}

// blockType skips the type of a block: none, a value type, or the index of a function type.
func (r *wasmReader) blockType() {
	if isForm(r.peek()) {
		r.coreValueType()
	} else {
		r.anyLEB()
	}
}

// memoryOperand skips the alignment and offset of a load or store.
func (r *wasmReader) memoryOperand() {
	const namesMemory = 1 << 6
	r.usesMemory = true
	if r.u32()&namesMemory != 0 {
		r.uses(featureMultiMemory)
		r.fail("an instruction that names its memory")
	}
	r.u32()
}

// secondOpcode reads the number that follows a prefix. wazero supports only its shortest encoding.
func (r *wasmReader) secondOpcode() uint32 {
	from := r.at
	op := r.u32()
	if r.at-from > 1 && r.data[r.at-1] == 0 {
		r.uses(featurePaddedOpcodes)
		r.fail("an instruction that is not in its shortest form")
	}
	return op
}

// bulk skips the rest of an instruction that begins with 0xfc.
func (r *wasmReader) bulk(op uint32) {
	r.usesMemory = r.usesMemory || op == 8 || op == 10 || op == 11 // memory.init, .copy, .fill
	switch {
	case op <= 7: // saturating conversions
	case op == 8, op == 10, op == 12, op == 14: // memory.init, memory.copy, table.init, table.copy
		r.skip("uu")
	case op <= 17: // the others have one index
		r.anyLEB()
	default:
		if op >= 19 && op <= 22 { // i64.add128 to i64.mul_wide_u
			r.uses(featureWideArithmetic)
		}
		r.fail("unknown instruction 0xfc %d", op)
	}
}

// vector skips the rest of an instruction that begins with 0xfd.
func (r *wasmReader) vector(op uint32) {
	switch {
	case op <= 11, op == 92, op == 93: // loads and stores
		r.memoryOperand()
	case op == 12, op == 13: // v128.const, i8x16.shuffle
		r.take(16)
	case op >= 21 && op <= 34: // a lane's number
		r.byte()
	case op >= 84 && op <= 91: // loads and stores of a lane
		r.memoryOperand()
		r.byte()
	case op >= 0x100:
		if op <= 0x113 {
			r.uses(featureRelaxedSIMD)
		}
		r.fail("unknown instruction 0xfd %d", op)
	}
}
