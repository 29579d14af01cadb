package wit

import (
	"fmt"

	"github.com/tetratelabs/wazero/api"
)

const (
	i32 = api.ValueTypeI32
	i64 = api.ValueTypeI64
)

// primitives are the types that need no declaration.
var primitives = map[string]*Type{
	"bool": number(Unsigned, 1), "u8": number(Unsigned, 1), "u16": number(Unsigned, 2), "u32": number(Unsigned, 4), "u64": number(Unsigned, 8),
	"s8": number(Signed, 1), "s16": number(Signed, 2), "s32": number(Signed, 4), "s64": number(Signed, 8),
	"string": {Kind: String, Size: 8, Align: 4, Flat: []api.ValueType{i32, i32}, state: complete},
}

func number(kind Kind, size uint32) *Type {
	flat := []api.ValueType{i32}
	if size == 8 {
		flat[0] = i64
	}
	return &Type{Kind: kind, Size: size, Align: size, Flat: flat, state: complete}
}

// finish computes a type's layout, and resolves aliases.
func (t *Type) finish() (*Type, error) {
	switch {
	case t == nil || t.state == complete && t.Kind != alias:
		return t, nil
	case t.state == begun:
		return nil, fmt.Errorf("type %s contains itself", t.Name)
	case t.Kind == 0:
		return nil, fmt.Errorf("type %s is used, but not declared", t.Name)
	}
	t.state = begun
	var err error
	if t.Of, err = t.Of.finish(); err != nil {
		return nil, err
	}
	if t.Kind == alias {
		t.state = complete
		return t.Of, nil
	}
	for i := range t.Fields {
		if t.Fields[i].Type, err = t.Fields[i].Type.finish(); err != nil {
			return nil, err
		}
	}
	t.layout()
	t.state = complete
	return t, nil
}

func (t *Type) layout() {
	switch t.Kind {
	case List:
		t.Size = 8
		t.Align = 4
		t.Flat = []api.ValueType{i32, i32}
	case Resource, Borrow:
		t.Size = 4
		t.Align = 4
		t.Flat = []api.ValueType{i32}
	case Flags:
		size := discriminant(1 << min(len(t.Fields), 31))
		t.Size = size
		t.Align = size
		t.Flat = []api.ValueType{i32}
	case Record:
		t.Align = 1
		for i := range t.Fields {
			f := &t.Fields[i]
			f.Offset = aligned(t.Size, f.Type.Align)
			t.Flat = append(t.Flat, f.Type.Flat...)
			t.Size = f.Offset + f.Type.Size
			t.Align = max(t.Align, f.Type.Align)
		}
		t.Size = aligned(t.Size, t.Align)
	case Variant:
		t.variant()
	}
}

// variant lays out the case's number, followed by the largest payload. As parameters, all payloads share their core
// values.
func (t *Type) variant() {
	tag := t.Tag()
	t.Align, t.Flat = tag, []api.ValueType{i32}
	payload := uint32(0)
	for _, c := range t.Fields {
		if c.Type == nil {
			continue
		}
		for i, v := range c.Type.Flat {
			switch {
			case i+1 == len(t.Flat):
				t.Flat = append(t.Flat, v)
			case t.Flat[i+1] != v:
				t.Flat[i+1] = i64
			}
		}
		payload, t.Align = max(payload, c.Type.Size), max(t.Align, c.Type.Align)
	}
	for i := range t.Fields {
		t.Fields[i].Offset = aligned(tag, t.Align)
	}
	t.Size = aligned(aligned(tag, t.Align)+payload, t.Align)
}

// Tag returns the size in memory of the number of a variant's case.
func (t *Type) Tag() uint32 { return discriminant(len(t.Fields)) }

// discriminant returns how many bytes a number below n needs.
func discriminant(n int) uint32 {
	switch {
	case n <= 1<<8:
		return 1
	case n <= 1<<16:
		return 2
	}
	return 4
}

// aligned returns n rounded up to a multiple of to.
func aligned(n, to uint32) uint32 { return (n + to - 1) / to * to }
