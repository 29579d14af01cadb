package wasi

import "bytes"

// A core module's imports do not say all that the host must know. A named import, such as
// `import orders: wasi:keyvalue/store`, appears as the module "orders", and both variants of get-many have the same
// core type (see componentspin.go). The rest is in the types of the component, or in the world that wit-bindgen embeds
// in a core module.

// importInstance records an imported instance, whose type is defined at a position in the binary.
func (c *componentReader) importInstance(name, implements string, at int) {
	if interfaceName.MatchString(implements) { // also limits the growth of the renamed imports
		if c.found.named == nil {
			c.found.named = make(map[string]string)
		}
		c.found.named[name] = implements
		name = implements
	}
	if name != draft2.module("batch") || c.batchTypes[at] {
		return
	}
	if c.batchTypes == nil {
		c.batchTypes = make(map[int]bool)
	}
	c.batchTypes[at] = true
	c.found.spin = c.found.spin || c.returnsPairs(at) // another import of the interface may omit get-many
}

// worldSection is the prefix of the custom sections that hold a core module's world, as a component.
const worldSection = "component-type"

// readEmbeddedWorlds reads the imports of a core module's worlds. It ignores a section that it does not understand.
func (c *componentReader) readEmbeddedWorlds() {
	coreModule{data: c.binary}.worldSections(func(s wasmSection) {
		if s.id == sectionType {
			s.body.each(func() { c.worldType(s.body, 0) })
		}
	})
}

// worldSections calls visit for each section of a core module's worlds.
func (m coreModule) worldSections(visit func(wasmSection)) {
	m.section(coreCustomSection, func(r *wasmReader) {
		if !bytes.HasPrefix(r.bytes(), []byte(worldSection)) || string(r.take(preambleSize)) != componentPreamble {
			return
		}
		_ = r.sections(func(s wasmSection) error {
			visit(s)
			return nil
		})
	})
}

// worldType reads the definition of a type, and records the instances that it imports. A world is a component type
// inside another one, which gives it its name.
func (c *componentReader) worldType(r *wasmReader, depth int) {
	if r.peek() != typeComponent || depth > 1 {
		r.skipType(depth)
		return
	}
	r.byte()
	var types indexSpace[int] // positions of their definitions, 0 for those from elsewhere
	r.each(func() {
		switch op := r.byte(); op {
		case declaresType:
			types.add(r.at)
			c.worldType(r, depth+1)
		case declaresAlias:
			if r.alias().of == sortType {
				types.add(0)
			}
		case declaresImport, declaresExport:
			name, implements := r.attributedName()
			switch t := r.externType(); {
			case t.sort == sortType:
				types.add(0)
			case t.sort == sortInstance && op == declaresImport && r.err == nil:
				c.importInstance(name, implements, types.get(t.index))
			}
		default:
			r.fail("declarator %#02x is unknown", op)
		}
	})
}

// resolveNames returns the core module with each named import replaced by its interface. So the names share the host's
// one implementation, and only the identifier that a guest opens selects a bucket.
func (c *component) resolveNames() ([]byte, error) {
	if len(c.named) == 0 {
		return c.core, nil
	}
	return rewriteImports(c.core, func(r *wasmReader) []byte {
		return r.renameImports(func(module, name string, _ byte) (string, string) {
			if iface, ok := c.named[module]; ok {
				return iface, name
			}
			return module, name
		})
	})
}
