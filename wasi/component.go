package wasi

import (
	"bytes"
	"errors"
	"fmt"
	"unicode/utf8"
)

// A binary begins with a magic number, a version and, in the last two bytes, the layer:
// 0 for a core module, 1 for a component.
const (
	preambleSize      = 8
	coreMagic         = "\x00asm"
	corePreamble      = coreMagic + "\x01\x00\x00\x00"
	componentPreamble = coreMagic + "\x0d\x00\x01\x00"
)

const (
	// maxDefinitions limits an index space of a component, so that a binary full of
	// one-byte definitions takes tens of megabytes at most. It is the limit of
	// wasm-tools for a valid component.
	maxDefinitions = 1_000_000
	// maxExports limits the functions whose types are spelled out, maxModules the core
	// modules, and maxNesting the nesting of components and types: more than real worlds
	// need, but too few for an attack.
	maxExports = 1000
	maxModules = 1000
	maxNesting = 50
)

// component is what is needed from a component to run it as a core module: wazero
// supports only these, and the host implements the canonical ABI itself.
//
// In the components that compilers produce, one core module is the program, and the others only connect it to the
// imports. So the host runs that one, and refuses components that are composed of several programs.
type component struct {
	core    []byte               // the main core module, a part of the binary
	exports map[string]signature // functions the component itself exports; nil for a core module
	imports []string             // names of its imports, except types, as written
	spin    bool                 // set if it imports Spin's variant of get-many
	named   map[string]string    // the interfaces of its named imports, by name
	// instances are the names of the interfaces that it exports.
	instances []string
}

// unwrap finds the core module in a component, and the types of its functions. It
// returns a core module unchanged.
//
// It is not a validator: the core module is validated when compiled, and only the
// necessary parts of the component are read. A type that it cannot read makes only the
// function uncallable, not the component.
func unwrap(binary []byte) (*component, error) {
	if bytes.HasPrefix(binary, []byte(corePreamble)) {
		c := componentReader{binary: binary, found: component{core: binary}}
		c.readEmbeddedWorlds()
		return &c.found, nil
	}
	c, err := readComponentBinary(binary)
	if err != nil {
		return nil, err
	}
	core, err := mainModule(c.modules)
	if err != nil {
		return nil, err
	}
	c.found.core = core
	return &c.found, nil
}

// readComponentBinary reads the imports, exports and core modules of a component.
func readComponentBinary(binary []byte) (*componentReader, error) {
	if !bytes.HasPrefix(binary, []byte(componentPreamble)) {
		return nil, preambleError(binary)
	}
	c := &componentReader{binary: binary, found: component{exports: make(map[string]signature)}}
	if err := c.read(&wasmReader{data: binary, at: preambleSize}); err != nil {
		return nil, fmt.Errorf("component: %w", err)
	}
	return c, nil
}

// preambleError says why a binary is neither a core module nor a component.
func preambleError(binary []byte) error {
	start := binary[:min(len(binary), preambleSize)]
	switch {
	case isText(binary):
		return errors.New("this is WebAssembly's text format, want a binary: translate it with wasm-tools parse or wat2wasm")
	case len(binary) > 0 && utf8.Valid(start) && !bytes.ContainsFunc(start, func(r rune) bool { return r < ' ' && r != '\n' && r != '\r' && r != '\t' }):
		return fmt.Errorf("this is a text file, beginning with %q: build a WebAssembly component or module of it first", start)
	case len(start) < preambleSize:
		return fmt.Errorf("not WebAssembly: got %d bytes, want at least the %d of a preamble", len(start), preambleSize)
	case !bytes.HasPrefix(start, []byte(coreMagic)):
		return fmt.Errorf("not WebAssembly: got % x, want % x", start[:4], coreMagic)
	default:
		return fmt.Errorf("unknown version of WebAssembly: got % x, want % x (core module) or % x (component)",
			start[4:], corePreamble[4:], componentPreamble[4:])
	}
}

func isText(binary []byte) bool {
	const far = 64 // leading spaces are few
	text := bytes.TrimSpace(binary[:min(len(binary), far)])
	for _, start := range []string{"(module", "(component", "(;", ";;"} {
		if bytes.HasPrefix(text, []byte(start)) {
			return true
		}
	}
	return false
}

// componentReader reads a component's sections in order, because each refers to the index
// spaces filled by earlier ones.
type componentReader struct {
	binary  []byte
	found   component
	modules []coreModule
	types   indexSpace[typeDef]
	funcs   indexSpace[funcDef]
	// batchTypes are the positions of the types that importInstance has read. Any number of imports may share one.
	batchTypes map[int]bool
}

// indexSpace is one of a component's index spaces. The zero value of T is an unknown
// definition.
type indexSpace[T any] struct {
	items []T
	// lost: something not understood may have defined an item, so all later indices are
	// unknown.
	lost bool
}

func (s *indexSpace[T]) add(item T) {
	s.lost = s.lost || len(s.items) == maxDefinitions
	if !s.lost {
		s.items = append(s.items, item)
	}
}

func (s *indexSpace[T]) get(index uint32) (item T) {
	if int64(index) < int64(len(s.items)) {
		item = s.items[index]
	}
	return item
}

// Sections of a component. Others define nothing that is used here.
const (
	sectionModule       = 1
	sectionCoreInstance = 2
	sectionComponent    = 4
	sectionInstance     = 5
	sectionAlias        = 6
	sectionType         = 7
	sectionCanon        = 8
	sectionImport       = 10
	sectionExport       = 11
	lastSection         = 12
)

func (c *componentReader) read(r *wasmReader) error {
	return r.sections(func(s wasmSection) error {
		switch s.id {
		case sectionModule, sectionComponent:
			return c.inner(s, 0)
		case sectionAlias:
			s.body.each(func() { c.alias(s.body) })
			c.loseAfter(s.body)
		case sectionType:
			c.defineTypes(s.body)
		case sectionCanon:
			s.body.each(func() { c.canon(s.body) })
			c.loseAfter(s.body)
		case sectionImport:
			s.body.each(func() { c.importItem(s.body) })
			return s.body.finish()
		case sectionExport:
			s.body.each(func() { c.exportItem(s.body) })
			return s.body.finish()
		default:
			return knownSection(s)
		}
		return nil
	})
}

func knownSection(s wasmSection) error {
	if s.id > lastSection {
		return fmt.Errorf("byte %d: got section %d, want at most %d", s.body.at, s.id, lastSection)
	}
	return nil
}

// loseAfter marks later indices as unknown if the rest of a section was not understood,
// because it may have defined any number of functions and types.
func (c *componentReader) loseAfter(r *wasmReader) {
	if r.finish() != nil {
		c.funcs.lost, c.types.lost = true, true
	}
}

// inner reads a section that contains a core module or a component. Of a component only
// the core modules matter; those that export interfaces have none.
func (c *componentReader) inner(s wasmSection, depth int) error {
	start := s.body.at
	head := string(s.body.take(uint32(min(preambleSize, s.body.left()))))
	if s.id == sectionModule {
		if head != corePreamble {
			return fmt.Errorf("byte %d: a core module begins with % x, want % x", start, head, corePreamble)
		}
		if len(c.modules) == maxModules {
			return fmt.Errorf("byte %d: more than %d core modules", start, maxModules)
		}
		c.modules = append(c.modules, coreModule{data: s.body.data[start:], number: len(c.modules), nested: depth > 0})
		return nil
	}
	if head != componentPreamble {
		return fmt.Errorf("byte %d: a nested component begins with % x, want % x", start, head, componentPreamble)
	}
	if depth == maxNesting {
		return fmt.Errorf("byte %d: components are nested more than %d deep", start, maxNesting)
	}
	return s.body.sections(func(s wasmSection) error {
		if s.id == sectionModule || s.id == sectionComponent {
			return c.inner(s, depth+1)
		}
		return knownSection(s)
	})
}

// importItem reads an import. The names omit imported types, because what they belong to
// is imported, too.
func (c *componentReader) importItem(r *wasmReader) {
	name, implements := r.attributedName()
	what := r.externType()
	switch {
	case r.err != nil:
		return
	case what.sort == sortType:
		t := typeDef{name: name}
		if what.equal { // otherwise it is a resource
			t.at = c.types.get(what.index).at
		}
		c.types.add(t)
		return
	case what.sort == sortFunc:
		c.funcs.add(funcDef{at: c.types.get(what.index).at})
	case what.sort == sortInstance:
		c.importInstance(name, implements, c.types.get(what.index).at)
	}
	c.found.imports = append(c.found.imports, name)
}

// exportItem reads an export, which adds an index to the space of its sort.
func (c *componentReader) exportItem(r *wasmReader) {
	name := r.externName()
	of, index := r.exported()
	if r.err != nil {
		return
	}
	switch of {
	case sortInstance:
		if len(c.found.instances) == maxExports {
			r.fail("more than %d interfaces are exported", maxExports)
		}
		c.found.instances = append(c.found.instances, name)
	case sortType:
		c.types.add(typeDef{at: c.types.get(index).at, name: name})
	case sortFunc:
		f := c.funcs.get(index)
		c.funcs.add(f)
		if _, twice := c.found.exports[name]; twice {
			r.fail("%.60q is exported twice", name)
		} else if len(c.found.exports) == maxExports {
			r.fail("more than %d functions are exported", maxExports)
		} else {
			c.found.exports[name] = c.signature(f)
		}
	}
}

// alias reads an alias. Only the names of an imported instance's types are known.
func (c *componentReader) alias(r *wasmReader) {
	a := r.alias()
	switch {
	case r.err != nil:
	case a.of == sortFunc:
		c.funcs.add(funcDef{})
	case a.of != sortType:
	case a.outer && a.count == 0: // this component
		c.types.add(c.types.get(a.index))
	default:
		c.types.add(typeDef{name: a.name})
	}
}

// canon reads a canonical definition.
func (c *componentReader) canon(r *wasmReader) {
	if d := r.canonDef(); d.lift && r.err == nil {
		c.funcs.add(funcDef{at: c.types.get(d.funcType).at, async: d.async})
	}
}
