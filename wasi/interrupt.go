package wasi

import (
	"bytes"
	"errors"
	"fmt"
	"regexp"
)

// A guest must stop when its context ends, even in a loop without calls. And it must not delay Go's garbage collector,
// which briefly stops all goroutines: Go cannot preempt compiled WebAssembly, so the whole process would wait. wazero
// can ensure both (WithCloseOnContextDone), but then it returns to Go in every iteration of every loop, at 30 ns each.
// So checks are inserted into the guest's code before compilation: at the beginning of each loop and function, in long
// stretches without either (stretch.go), and after instructions that work on many bytes or elements:
//
//	turns = turns - 1
//	if turns <= 0 {
//		turns = turnsBetween
//		memory.grow(0)                   // returns to Go and comes back
//		if interrupt != 0 { unreachable }
//	}
//
// `interrupt` and `turns` are global variables. `turns` measures work, like fuel in other runtimes, so the bytes or
// elements of an instruction are also counted as turns. Setting `interrupt` stops the guest when it next returns to Go
// (or the time after, because the compiler may have loaded the variable before). `interrupt` is also tested before each
// call that may reach an import, so that a stopped guest has no more effects. A module's start function would run
// before it can be interrupted. So it is exported instead, and called when the instance is complete.
//
// The code below reads a module's sections and instructions (core specification, §5) to
// find the loops, and to make sure that nothing in it makes wazero allocate without limit
// (coresections.go). It appends globals and exports to the existing ones, so that no index
// changes. All other validation is left to wazero.

const (
	// interruptName is the name of the variable's export, beginName that of the start function's.
	interruptName = "manykv:interrupt"
	beginName     = "manykv:start"
	// turnsBetween is the number of checks between two returns to Go, which take 40 ns each.
	turnsBetween = 1000
	// turnShift converts the size that an instruction fills or copies to turns: one for 64
	// bytes or elements.
	turnShift = 6
	// maxGrowth and minRoom limit the size of the code with checks: a multiple of the
	// original size, or a number of bytes if that is more.
	maxGrowth = 4
	minRoom   = 16 << 20
	// interrupted is the value of `interrupt` that stops the guest.
	interrupted = 1 << 31
)

// interruptible returns a core module with the checks inserted, and the imports that are
// not functions.
func interruptible(module []byte) ([]byte, []Import, error) {
	var w rewriter
	if err := w.rewrite(module); err != nil {
		return nil, nil, err
	}
	return w.out, w.foreign, nil
}

// rewriter copies sections and adds the checks.
type rewriter struct {
	// ignoresGrowth omits the variable `refused` (limits.go), which the gateway's Lua does not need.
	ignoresGrowth bool

	out       []byte
	functions uint32 // number of imported functions
	foreign   []Import
	globals   uint32 // number of globals, including imported ones: the index of the first added one
	memory    bool   // the module has a memory
	global    bool   // the variables were added
	export    bool   // the exports were added
	starts    bool   // the module has a start function
	start     uint32 // its index

	importedGlobals uint32 // number of imported globals
	memories        uint32 // number of the module's memories, including imported ones
	unsupported     error  // a feature or limit for which the host may refuse the module
}

// rewrite writes a core module with the checks to w.out.
func (w *rewriter) rewrite(module []byte) error {
	if !bytes.HasPrefix(module, []byte(corePreamble)) {
		return errors.New("no core module")
	}
	w.out = append(make([]byte, 0, 2*len(module)), corePreamble...)
	r := wasmReader{data: module, at: preambleSize}
	ahead := r
	if err := ahead.sections(w.findStart); err != nil {
		return err
	}
	err := r.sections(func(s wasmSection) error {
		s.body.unsupported = w.unsupported
		err := w.section(s.id, s.body)
		w.unsupported = s.body.unsupported
		if err != nil {
			return fmt.Errorf("section %d: %w", s.id, err)
		}
		return nil
	})
	if err != nil {
		return err
	}
	w.before(coreCodeSection + 1) // a module without code still needs the variable
	return nil
}

// addMemories counts memories of the module.
func (w *rewriter) addMemories(r *wasmReader, n uint32) {
	w.memories += n
	w.memory = w.memory || n > 0
	if w.memories > 1 {
		r.uses(featureMultiMemory)
	}
}

// findStart looks for the start function, because the export section precedes the start section.
func (w *rewriter) findStart(s wasmSection) error {
	if s.id == coreStartSection {
		w.starts, w.start = true, s.body.u32()
	}
	return nil // errors are reported when the sections are rewritten
}

// emptyMemory returns a memory section with one memory of 0 bytes, for the memory.grow of the checks.
func emptyMemory() []byte { return []byte{1, 0, 0} }

// before adds the missing sections that belong before the section id.
func (w *rewriter) before(id byte) {
	if !w.memory && id > coreMemorySection {
		w.emit(coreMemorySection, emptyMemory())
		w.memory = true
	}
	if !w.global && id > coreGlobalSection {
		w.emit(coreGlobalSection, w.variables([]byte{0}))
		w.global = true
	}
	if !w.export && id > coreExportSection {
		w.emit(coreExportSection, w.exported([]byte{0}))
		w.export = true
	}
}

// variables returns the global section with the added globals: `interrupt`, `turns`, `size`, which holds an
// operand while it is counted, and `refused`.
func (w *rewriter) variables(body []byte) []byte {
	values := []int32{0, turnsBetween, 0}
	if !w.ignoresGrowth {
		values = append(values, 0)
	}
	var code []byte
	for _, value := range values {
		code = append(appendS32(append(code, i32, 1, opI32Const), value), opEnd)
	}
	return extended(body, uint32(len(values)), code)
}

// checks is the code inserted into a guest.
type checks struct {
	imports uint32 // number of imported functions, which have the first indices
	globals uint32 // number of the module's own globals, which precede the added ones
	// check counts a turn.
	check []byte
	// stop ends a guest that has been interrupted.
	stop []byte
	// weigh counts the size in the top operand.
	weigh []byte
	// grown follows the guest's memory.grow.
	grown []byte
}

func (w *rewriter) checks() checks {
	get := func(code []byte, global uint32) []byte { return appendU32(append(code, opGlobalGet), global) }
	set := func(code []byte, global uint32) []byte { return appendU32(append(code, opGlobalSet), global) }
	interrupt := w.globals
	turns := w.globals + 1
	size := w.globals + 2
	stop := append(get(nil, interrupt), opIf, formEmpty, opUnreachable, opEnd)

	check := set(append(get(nil, turns), opI32Const, 1, opI32Sub), turns)
	check = append(get(check, turns), opI32Const, 0, opI32LeS, opIf, formEmpty)
	check = set(appendS32(append(check, opI32Const), turnsBetween), turns)
	check = append(check, opI32Const, 0, opMemoryGrow, 0, opDrop)
	check = append(append(check, stop...), opEnd)

	weigh := get(set(nil, size), turns)
	weigh = append(get(weigh, size), opI32Const, turnShift, opI32ShrU, opI32Sub)
	weigh = get(set(weigh, turns), size)
	var grown []byte
	if !w.ignoresGrowth {
		grown = noteGrowth(size, w.globals+3)
	}
	return checks{w.functions, w.globals, check, stop, weigh, grown}
}

// exported returns the export section with the added exports.
func (w *rewriter) exported(body []byte) []byte {
	n, ours := uint32(1), appendU32(append(appendSized(nil, interruptName), coreGlobal), w.globals)
	if w.starts {
		n, ours = 2, appendU32(append(appendSized(ours, beginName), coreFunc), w.start)
	}
	if !w.ignoresGrowth {
		n, ours = n+1, appendU32(append(appendSized(ours, refusedName), coreGlobal), w.globals+3)
	}
	return extended(body, n, ours)
}

func (w *rewriter) emit(id byte, body []byte) { w.out = appendSection(w.out, id, body) }

// extended returns the body of a section, a vector, with n more elements.
func extended(body []byte, n uint32, elements []byte) []byte {
	r := wasmReader{data: body}
	had := r.u32()
	return append(append(appendU32(nil, had+n), body[r.at:]...), elements...)
}

func (w *rewriter) section(id byte, r *wasmReader) error {
	body := r.data[r.at:]
	switch id {
	case coreCustomSection:
		if string(r.bytes()) == "name" && r.names() {
			w.emit(id, body)
		}
		return r.err // other custom sections refer to positions in the code, which have changed
	case coreDataCountSection:
		w.before(coreCodeSection)
	default:
		w.before(id)
	}
	switch id {
	case coreImportSection:
		body = w.imported(r)
	case coreTableSection:
		body = r.tables()
	case coreMemorySection:
		n := r.peekU32()
		r.coreSection(id, w.importedGlobals)
		w.addMemories(r, n)
		if !w.memory { // the section is empty
			body, w.memory = emptyMemory(), true
		}
	case coreGlobalSection:
		w.globals += r.peekU32()
		r.coreSection(id, w.importedGlobals)
		body, w.global = w.variables(body), true
	case coreExportSection:
		r.coreExports(w.globals)
		body, w.export = w.exported(body), true
	case coreCodeSection:
		body = w.code(r)
	case coreDataSection:
		r.coreSection(id, w.importedGlobals)
		body = mergeSegments(body)
	default:
		r.coreSection(id, w.importedGlobals)
	}
	if r.usesMemory && w.memories == 0 { // wazero would accept it, with the added memory
		r.fail("it uses a memory, but the module has none")
	}
	if err := r.finish(); err != nil {
		return err
	}
	if id != coreStartSection {
		w.emit(id, body)
	}
	return nil
}

// numbered matches what tools add to the name of a function that a module imports twice, as
// those of Go do.
var numbered = regexp.MustCompile(` \[v\d+\]$`)

// imported counts the imports by kind. It returns the section with the functions' own names.
func (w *rewriter) imported(r *wasmReader) []byte {
	return r.renameImports(func(module, name string, kind byte) (string, string) {
		switch kind {
		case coreFunc:
			w.functions++
		case coreGlobal:
			w.globals++
			w.importedGlobals++
		case coreMemory:
			w.addMemories(r, 1)
		}
		if kind != coreFunc {
			why := map[byte]string{coreTable: "a table", coreMemory: "a memory", coreGlobal: "a global variable"}[kind]
			w.foreign = append(w.foreign, Import{Module: module, Name: name, Missing: why + ": a guest must have its own"})
		}
		return module, numbered.ReplaceAllString(name, "")
	})
}

// code returns the code section with the checks inserted.
func (w *rewriter) code(r *wasmReader) []byte {
	checks := w.checks()
	n := r.count()
	room := max(minRoom, maxGrowth*r.left())
	out := appendU32(make([]byte, 0, 2*r.left()), uint32(n))
	var function []byte
	for range n {
		f := wasmReader{data: r.bytes()}
		function = f.checked(function[:0], &checks)
		r.note(f.unsupported)
		r.usesMemory = r.usesMemory || f.usesMemory
		if f.err != nil {
			r.fail("a function: %v", f.err)
		}
		if len(out)+len(function) > room {
			r.exceeds("its code has more than %d bytes after checks for time limits are added", room)
		}
		if r.err != nil {
			return nil
		}
		out = appendSized(out, function)
	}
	return out
}
