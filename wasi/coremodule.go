package wasi

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// coreModule is a core module in a component.
type coreModule struct {
	data   []byte
	number int  // by position in the binary
	nested bool // in a nested component
}

// mainModule returns the module of a component that is the guest.
//
// Tools add other modules that only connect it to the component's imports, which the host
// does itself. Their names depend on tool and options, so they are recognised by what they
// do; see auxiliary.
func mainModule(modules []coreModule) ([]byte, error) {
	if len(modules) == 0 {
		return nil, errors.New("the component has no core module: nothing to run")
	}
	left := modules
	if len(modules) > 1 {
		left = nil
		wanted := preview1Imports(modules)
		for _, m := range modules {
			if !m.auxiliary(wanted) {
				left = append(left, m)
			}
		}
	}
	switch {
	case len(left) == 0:
		return nil, fmt.Errorf("the component has no main module: its core modules (%s) are all shims or adapters", nameModules(modules))
	case slices.ContainsFunc(left, func(m coreModule) bool { return m.nested }):
		return nil, fmt.Errorf("the guest is a composed component (core modules: %s), which manykv does not support; "+
			"if it was composed only to provide wasi:keyvalue, use the original component; otherwise %s", nameModules(left), otherHost)
	case len(left) > 1:
		return nil, fmt.Errorf("the guest is a component of several linked modules (%s), which manykv does not support; "+
			"link it statically, or %s", nameModules(left), otherHost)
	}
	return left[0].data, nil
}

// preview1Imports returns the set of preview 1 functions that modules import.
func preview1Imports(modules []coreModule) map[string]bool {
	wanted := make(map[string]bool)
	for _, m := range modules {
		m.imports(func(module, name []byte) {
			if string(module) == preview1 {
				wanted[string(name)] = true
			}
		})
	}
	return wanted
}

// auxiliary reports whether a module was added by tools:
//   - a shim, through whose table "$imports" the main module calls its imports,
//   - a fixup, which fills that table or calls the main module's start when it is
//     instantiated, and has no exports,
//   - an adapter from preview 1 to preview 2. The host gives preview 1 to the main
//     module directly. A module that uses preview 1 itself is no such adapter.
func (m coreModule) auxiliary(wanted map[string]bool) bool {
	var exports int
	var shim, adapter bool
	m.exports(func(name []byte, kind byte) {
		exports++
		shim = shim || kind == coreTable && string(name) == "$imports"
		adapter = adapter || kind == coreFunc && wanted[string(name)]
	})
	m.imports(func(module, _ []byte) {
		adapter = adapter && string(module) != preview1
	})
	return exports == 0 || shim || adapter
}

// nameModules names modules for a message.
func nameModules(modules []coreModule) string {
	const maxNames = 8
	var names []string
	for i, m := range modules {
		if i == maxNames {
			names = append(names, fmt.Sprintf("and %d more", len(modules)-maxNames))
			break
		}
		name := m.name()
		if len(name) == 0 {
			names = append(names, fmt.Sprintf("number %d", m.number))
		} else {
			names = append(names, fmt.Sprintf("%.40q", name))
		}
	}
	return strings.Join(names, ", ")
}

// imports calls visit for each import. In a malformed module it stops at the error, which
// the compiler will report.
func (m coreModule) imports(visit func(module, name []byte)) {
	m.section(coreImportSection, func(r *wasmReader) {
		r.each(func() {
			module, name := r.bytes(), r.bytes()
			r.coreImportType()
			if r.err == nil {
				visit(module, name)
			}
		})
	})
}

// exports calls visit for each export, as imports does.
func (m coreModule) exports(visit func(name []byte, kind byte)) {
	m.section(coreExportSection, func(r *wasmReader) {
		r.each(func() {
			name, kind := r.bytes(), r.byte()
			r.u32()
			if r.err == nil {
				visit(name, kind)
			}
		})
	})
}

// name returns the module's name, if its custom section "name" has one.
func (m coreModule) name() (name []byte) {
	m.section(coreCustomSection, func(r *wasmReader) {
		if string(r.bytes()) != "name" {
			return
		}
		for r.left() > 0 {
			id, size := r.byte(), r.u32()
			content := wasmReader{data: r.take(size)}
			if id == coreModuleName && r.err == nil {
				name = content.bytes()
			}
		}
	})
	return name
}

// writtenIn reports whether the module's custom section "producers" names a language.
func (m coreModule) writtenIn(language string) (found bool) {
	m.section(coreCustomSection, func(r *wasmReader) {
		if string(r.bytes()) != "producers" {
			return
		}
		r.each(func() {
			field := r.bytes()
			r.each(func() {
				name := r.bytes()
				r.bytes() // its version
				found = found || string(field) == "language" && string(name) == language
			})
		})
	})
	return found
}

func (m coreModule) section(id byte, visit func(*wasmReader)) {
	r := wasmReader{data: m.data, at: preambleSize}
	_ = r.sections(func(s wasmSection) error {
		if s.id == id {
			visit(s.body)
		}
		return nil
	})
}
