package wasi

// A stretch is the instructions that run between two checks (interrupt.go). Every check counts as one turn, so no
// stretch may be long. Long code gets further checks, which cost nothing unless that code runs. Counting a loop by its
// size would not do: an interpreter is a large loop with short iterations, and would return to Go all the time.

// maxStretch is the largest number of instructions in a stretch. With turnsBetween, it limits the work between two
// returns to Go to about 200,000 instructions, except while a deep recursion returns.
const maxStretch = 100

// stretch follows the control flow of a function, and knows the longest path from a check to the current instruction.
// One pass suffices, because only loops branch backwards, and each of them begins with a check.
type stretch struct {
	length int
	open   []openBlock // the enclosing blocks, beginning with the function
}

// openBlock has the lengths of the paths that continue later in a block.
type openBlock struct {
	loop   bool // branches lead to its beginning
	atElse int  // the path on which the condition of an `if` is false
	atEnd  int  // the longest of the branches to its end
}

// full reports whether a check must precede an instruction.
func (s *stretch) full(op byte) bool { return s.length >= maxStretch && !isMarker(op) }

// isMarker reports whether an instruction only marks a place in the code. A switch begins with a block for each case.
func isMarker(op byte) bool { return op == opBlock || op == opLoop || op == opElse || op == opEnd }

// follow moves past an instruction. operands is a copy of the reader, after the opcode.
func (s *stretch) follow(op byte, operands wasmReader) {
	if !isMarker(op) {
		s.length++
	}
	last := &s.open[len(s.open)-1]
	switch op {
	case opBlock:
		s.open = append(s.open, openBlock{})
	case opLoop:
		s.open = append(s.open, openBlock{loop: true})
		s.length = 0
	case opIf:
		s.open = append(s.open, openBlock{atElse: s.length})
	case opElse:
		last.atEnd = max(last.atEnd, s.length)
		s.length, last.atElse = last.atElse, 0
	case opEnd:
		s.length = max(s.length, last.atElse, last.atEnd)
		s.open = s.open[:len(s.open)-1]
	case opBranchIf:
		s.branch(operands.u32())
	case opBranch:
		s.branch(operands.u32())
		s.length = 0
	case opBranchTable:
		for range operands.count() + 1 {
			s.branch(operands.u32())
		}
		s.length = 0
	case opReturn, opUnreachable:
		s.length = 0
	case opCall, opCallTable: // the callee is in Go, or has its own checks
		s.length = 0
	}
}

// branch records a path to a label. wazero refuses a label that does not exist.
func (s *stretch) branch(label uint32) {
	if uint64(label) >= uint64(len(s.open)) {
		return
	}
	if target := &s.open[len(s.open)-1-int(label)]; !target.loop {
		target.atEnd = max(target.atEnd, s.length)
	}
}
