package wasi

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// nesting instantiates a component inside an outer one. The outer component imports what the inner one needs from its
// host, so it must repeat the types of those imports. They refer to each other by index, and get new indices.
type nesting struct {
	outer    *componentWriter
	provider *nesting // supplies the imports of wasi:keyvalue
	version  string   // if set, it replaces adapterWASI in the names of the outer imports

	types, instances indexSpace[origin] // the inner component's index spaces
	arguments        [][]byte           // one for each of its imports
	exports          []nestedExport
	instance         uint32 // its index in the outer component
}

// origin says what a definition of the inner component depends on.
type origin struct {
	shared   bool   // it depends only on the host, so the outer component has it too
	keyvalue bool   // it depends on wasi:keyvalue, whose types exist only inside the outer component
	index    uint32 // in the outer component, if shared
}

// nestedExport is an export of the inner component.
type nestedExport struct {
	name        string
	encodedName []byte // with its attributes
	sort        externSort
	keyvalue    bool
}

// check returns an error if the outer component cannot have the export.
func (e nestedExport) check() error {
	switch {
	case strings.HasPrefix(e.name, keyvaluePackage+"watcher@"):
		return fmt.Errorf("the guest exports %.100q, but the adapter delivers no changes; run it with 'manykv wasm watch'", e.name)
	case e.keyvalue:
		return keyvalueTypeError("export", e.name)
	case e.sort == sortCore || e.sort == sortValue:
		return fmt.Errorf("the guest's export %.100q is a core module or a value, want an interface or a function", e.name)
	}
	return nil
}

func keyvalueTypeError(kind, name string) error {
	return fmt.Errorf("the guest's %s %.100q uses a type of wasi:keyvalue, which the adapter cannot share with the host; remove it from the guest's world", kind, name)
}

// instantiate adds a component that readComponentBinary accepts, and an instance of it. Unlike that function, it
// refuses any section that it needs and cannot read.
func (n *nesting) instantiate(binary []byte) error {
	all := wasmReader{data: binary, at: preambleSize}
	err := all.sections(func(s wasmSection) error {
		r := s.body
		switch s.id {
		case sectionType:
			r.each(func() { n.defineType(r) })
		case sectionAlias:
			r.each(func() { n.alias(r) })
		case sectionInstance:
			r.each(func() { n.defineInstance(r) })
		case sectionImport:
			for left := r.count(); left > 0 && r.err == nil; left-- {
				if err := n.importItem(r); err != nil {
					return err
				}
			}
		case sectionExport:
			r.each(func() { n.exportItem(r) })
		default:
			return nil
		}
		if err := r.finish(); err != nil {
			return fmt.Errorf("component: %w", err)
		}
		return nil
	})
	if err == nil {
		n.instance = n.outer.instantiate(binary, n.arguments)
	}
	return err
}

// find returns the origin of a definition. Only types and instances have one.
func (n *nesting) find(of externSort, index uint32) origin {
	switch of {
	case sortType:
		return n.types.get(index)
	case sortInstance:
		return n.instances.get(index)
	}
	return origin{}
}

func (n *nesting) add(of externSort, o origin) {
	switch of {
	case sortType:
		n.types.add(o)
	case sortInstance:
		n.instances.add(o)
	}
}

// defineType reads a type, and copies it to the outer component if it is shared.
func (n *nesting) defineType(r *wasmReader) {
	op, next := r.peek(), r.at
	hasOwnScope := op == typeInstance || op == typeComponent
	o := origin{shared: op != typeResource}
	var copied []byte
	r.onTypeIndex = func(start int, index uint32, byAlias bool) {
		if byAlias != hasOwnScope {
			return
		}
		part := n.types.get(index)
		o.shared, o.keyvalue = o.shared && part.shared, o.keyvalue || part.keyvalue
		copied = appendS32(append(copied, r.data[next:start]...), int32(part.index)) // also a valid unsigned number
		next = r.at
	}
	r.skipType(0)
	r.onTypeIndex = nil
	if o.shared && r.err == nil {
		o.index = n.outer.define(sectionType, sortType, append(copied, r.data[next:r.at]...))
	}
	n.types.add(o)
}

func (n *nesting) alias(r *wasmReader) {
	a := r.alias()
	switch {
	case r.err != nil || a.of != sortType && a.of != sortInstance:
	case a.outer:
		n.add(a.of, n.find(a.of, a.index))
	default:
		o := n.instances.get(a.index)
		if o.shared {
			o.index = n.outer.alias(a.of, o.index, a.name)
		}
		n.add(a.of, o)
	}
}

// defineInstance reads the definition of an instance. To export an interface, tools instantiate a small component with
// the types that the interface uses.
func (n *nesting) defineInstance(r *wasmReader) {
	readName := r.externName
	switch form := r.byte(); form {
	case instanceOfComponent:
		r.u32()
		readName = r.name
	case instanceOfExports:
	default:
		r.fail("instance %#02x is unknown", form)
	}
	var o origin
	r.each(func() {
		readName()
		of, index := r.sort(), r.u32()
		o.keyvalue = o.keyvalue || of == sortType && n.types.get(index).keyvalue
	})
	n.instances.add(o)
}

// importItem reads an import, and satisfies it with an export of the provider or an import of the outer component.
func (n *nesting) importItem(r *wasmReader) error {
	start := r.at
	name, implements := r.attributedName()
	encodedName := r.data[start:r.at]
	t := r.externType()
	if r.err != nil {
		return nil // the caller reports it
	}
	var o origin
	iface, of := cmp.Or(implements, name), n.types.get(t.index)
	switch isResource := t.sort == sortType && !t.equal; {
	case t.sort == sortInstance && strings.HasPrefix(iface, keyvaluePackage):
		if !slices.ContainsFunc(n.provider.exports, func(e nestedExport) bool { return e.name == iface }) {
			return fmt.Errorf("the guest imports %.100q, but the adapter provides only store, batch and atomics in %v and %v", iface, draft, draft2)
		}
		o = origin{keyvalue: true, index: n.outer.alias(sortInstance, n.provider.instance, iface)}
	case t.sort == sortCore || t.sort == sortValue:
		return fmt.Errorf("the guest's import %.100q is a core module or a value, want an interface or a function", name)
	case !isResource && of.keyvalue:
		return keyvalueTypeError("import", name)
	case !isResource && !of.shared:
		return fmt.Errorf("component: byte %d: the type of the import %.100q is undefined, or private to the component", start, name)
	default:
		if n.version != "" {
			encodedName = appendSized([]byte{0}, strings.Replace(name, adapterWASI, n.version, 1))
		}
		t.index = of.index
		o = origin{shared: true, index: n.outer.importItem(encodedName, t)}
	}
	n.add(t.sort, o)
	n.arguments = append(n.arguments, appendU32(append(appendSized(nil, name), byte(t.sort)), o.index))
	return nil
}

func (n *nesting) exportItem(r *wasmReader) {
	start := r.at
	name := r.externName()
	encodedName := r.data[start:r.at]
	of, index := r.exported()
	o := n.find(of, index)
	n.add(of, o)
	if len(n.exports) == maxExports {
		r.fail("more than %d exports", maxExports)
	}
	n.exports = append(n.exports, nestedExport{name, encodedName, of, o.keyvalue})
}
