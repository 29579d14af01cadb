package wasi

import "slices"

// componentWriter writes a component that only connects other components. Each definition gets its own section, and
// the methods return its index.
type componentWriter struct {
	out    []byte
	counts [sortInstance + 1]uint32 // the number of definitions of each sort
}

func (w *componentWriter) define(section byte, of externSort, item []byte) uint32 {
	if section != sectionComponent { // the others hold a vector
		item = append([]byte{1}, item...)
	}
	w.out = appendSection(w.out, section, item)
	w.counts[of]++
	return w.counts[of] - 1
}

// alias gives an index to an export of an instance.
func (w *componentWriter) alias(of externSort, instance uint32, name string) uint32 {
	return w.define(sectionAlias, of, appendSized(appendU32([]byte{byte(of), aliasOfExport}, instance), name))
}

func (w *componentWriter) importItem(encodedName []byte, t externType) uint32 {
	const equal, resource = 0x00, 0x01 // the bounds of a type
	item := append(slices.Clone(encodedName), byte(t.sort))
	switch {
	case t.sort != sortType:
		item = appendU32(item, t.index)
	case t.equal:
		item = appendU32(append(item, equal), t.index)
	default:
		item = append(item, resource)
	}
	return w.define(sectionImport, t.sort, item)
}

func (w *componentWriter) export(encodedName []byte, of externSort, index uint32) {
	const inferredType = 0x00
	w.define(sectionExport, of, append(appendU32(append(slices.Clone(encodedName), byte(of)), index), inferredType))
}

// instantiate nests a component, and returns the index of its instance.
func (w *componentWriter) instantiate(binary []byte, arguments [][]byte) uint32 {
	item := appendU32([]byte{instanceOfComponent}, w.define(sectionComponent, sortComponent, binary))
	item = appendU32(item, uint32(len(arguments)))
	return w.define(sectionInstance, sortInstance, append(item, slices.Concat(arguments...)...))
}
