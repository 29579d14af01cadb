package wasi

import (
	"bytes"
	"fmt"
)

// The host implements one form of the canonical ABI: synchronous calls with UTF-8 strings, in the main module's memory
// and with its cabi_realloc. A component chooses its form in the options of each lift and lower, which the core module
// does not show. With other options, the host would misread keys and values without noticing.

// abiError says that a guest passes its arguments in a way that the host lacks.
type abiError string

func (e abiError) Error() string {
	return fmt.Sprintf("the guest %s, which manykv does not support; %s", string(e), otherHost)
}

// stringEncodings are the encodings other than UTF-8, by their number in canonical options and in embedded worlds.
var stringEncodings = map[byte]string{1: "UTF-16", 2: "latin1+utf16"}

func encodingError(encoding byte) error {
	name, known := stringEncodings[encoding]
	if !known {
		name = fmt.Sprintf("encoding %d", encoding)
	}
	return abiError("uses " + name + " instead of UTF-8 for strings")
}

// checkABI returns an error unless the host's ABI is that of the binary from which c was unwrapped.
func (c *component) checkABI(binary []byte) error {
	if c.exports == nil {
		return checkEmbeddedEncodings(coreModule{data: binary})
	}
	scope := abiScope{main: c.core, namesAsync: coreModule{data: c.core}.namesAsync(), mainModule: none, mainInstance: none}
	return scope.read(&wasmReader{data: binary, at: preambleSize})
}

// checkEmbeddedEncodings checks the encodings that a core module's worlds declare.
func checkEmbeddedEncodings(m coreModule) (err error) {
	m.worldSections(func(s wasmSection) {
		if s.id != coreCustomSection || string(s.body.bytes()) != "wit-component-encoding" {
			return
		}
		s.body.byte() // the version of this section
		if encoding := s.body.byte(); encoding != encodingUTF8 {
			err = encodingError(encoding)
		}
	})
	return err
}

// abiScope follows the core index spaces of one component, as far as the options refer to them. unwrap has limited
// the nesting.
type abiScope struct {
	main                     []byte
	namesAsync               bool  // the names of the main module show that it has asynchronous functions
	modules, instances       int64 // how many have been defined
	mainModule, mainInstance int64 // their indices, or none
	funcs, memories          indexSpace[coreExport]
}

// coreExport is a core function or memory.
type coreExport struct {
	ofMain bool
	name   string
}

// read checks a component and those in it. Unlike unwrap, it refuses what it cannot read, which might hide an option.
func (s *abiScope) read(r *wasmReader) error {
	return r.sections(func(section wasmSection) (err error) {
		r := section.body
		switch section.id {
		case sectionModule:
			module := r.take(uint32(r.left()))
			if bytes.Equal(module, s.main) {
				s.mainModule = s.modules
			}
			s.modules++
		case sectionComponent:
			r.take(preambleSize)
			nested := abiScope{mainModule: none, mainInstance: none}
			return nested.read(r)
		case sectionCoreInstance:
			r.each(func() { s.instance(r) })
		case sectionAlias:
			r.each(func() { s.alias(r) })
		case sectionCanon:
			for n := r.count(); n > 0 && r.err == nil && err == nil; n-- {
				err = s.canon(r)
			}
		default:
			return nil
		}
		if err == nil && r.finish() != nil {
			return abiError(fmt.Sprintf("has an unknown definition (%v)", r.err))
		}
		return err
	})
}

// instance reads the definition of a core instance.
func (s *abiScope) instance(r *wasmReader) {
	const instantiate, ofExports = 0x00, 0x01
	switch form := r.byte(); form {
	case instantiate:
		if module := r.u32(); int64(module) == s.mainModule && s.mainInstance == none {
			s.mainInstance = s.instances
		}
	case ofExports:
	default:
		r.fail("core instance %#02x is unknown", form)
	}
	r.skip("*nbu") // its arguments or exports
	s.instances++
}

func (s *abiScope) alias(r *wasmReader) {
	a := r.alias()
	export := coreExport{!a.outer && int64(a.index) == s.mainInstance, a.name}
	switch {
	case a.of != sortCore:
	case a.coreKind == coreFunc:
		s.funcs.add(export)
	case a.coreKind == coreMemory:
		s.memories.add(export)
	}
}

// canon checks a canonical definition.
func (s *abiScope) canon(r *wasmReader) error {
	d := r.canonDef()
	if !d.lift {
		s.funcs.add(coreExport{})
	}
	if r.err != nil {
		return nil // the caller reports it
	}
	if d.encoding != encodingUTF8 {
		return encodingError(d.encoding)
	}
	if d.memory != none && !s.memories.get(uint32(d.memory)).ofMain {
		return abiError("passes arguments in another memory than that of its main module")
	}
	// An adapter for preview 1 has its own allocators, for calls that the host serves without it.
	if f := s.funcs.get(uint32(d.realloc)); d.realloc != none && f.ofMain && f.name != reallocName {
		return abiError(fmt.Sprintf("allocates with %.40q instead of %s", f.name, reallocName))
	}
	if d.async && !s.namesAsync { // otherwise the host refuses only the functions with such names
		return errAsync
	}
	return nil
}
