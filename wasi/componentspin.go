package wasi

// Two interfaces have the name wasi:keyvalue/batch@0.2.0-draft2. Spin's get-many, which upstream
// has adopted, returns a list<tuple<string, option<list<u8>>>>, the original one
// a list<option<tuple<string, list<u8>>>>. Only the types of a component or of an embedded world
// tell them apart. A core module without a world gets the original one.

// returnsPairs reports whether the get-many of an interface, whose type is defined at a
// position in the binary, is Spin's.
func (c *componentReader) returnsPairs(at int) bool {
	r := c.definition(typeDef{at: at})
	if r.byte() != typeInstance {
		return false
	}
	var types []int // positions of their definitions, 0 for those from elsewhere
	find := func(index uint32) *wasmReader {
		if uint64(index) >= uint64(len(types)) {
			return &wasmReader{}
		}
		return c.definition(typeDef{at: types[index]})
	}
	var getMany *wasmReader
	r.each(func() {
		switch op := r.byte(); op {
		case declaresType:
			types = append(types, r.at)
			r.skipType(1)
		case declaresAlias:
			if r.alias().of == sortType {
				types = append(types, 0)
			}
		default: // an export
			name, t := r.externName(), r.externType()
			switch {
			case t.sort == sortType && t.equal && int64(t.index) < int64(len(types)):
				types = append(types, types[t.index])
			case t.sort == sortType:
				types = append(types, 0)
			case t.sort == sortFunc && name == "get-many":
				getMany = find(t.index)
			}
		}
	})
	if r.err != nil || getMany == nil || getMany.byte() != typeFunc {
		return false
	}
	getMany.skip("p")
	result, _ := getMany.resultList()
	f := find(result.index)
	if f.byte() != typeResult {
		return false
	}
	list, _ := f.optionalType()
	f = find(list.index)
	return f.byte() == typeList && find(f.valueType().index).peek() == typeTuple
}
