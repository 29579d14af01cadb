package canon

import (
	"encoding/binary"
	"fmt"
	"reflect"
	"unicode/utf8"

	"github.com/manykv/manykv/wasi/internal/wit"
)

// Limits of what is copied from a guest for one parameter.
const (
	maxString   = 1 << 20 // bytes
	maxElements = 1 << 16 // longest list, except for lists of bytes
)

// lift sets a Go value to a parameter whose core values begin at words[0]. Nested values are in memory.
func (g *Guest) lift(t *wit.Type, v reflect.Value, words []uint64) error {
	switch t.Kind {
	case wit.String, wit.List:
		return g.span(t, v, uint32(words[0]), uint32(words[1]))
	case wit.Record:
		for i, f := range t.Fields {
			if err := g.lift(f.Type, v.Field(i), words); err != nil {
				return err
			}
			words = words[len(f.Type.Flat):]
		}
		return nil
	case wit.Variant:
		return g.choose(t, v, uint32(words[0]), func(payload *wit.Type, v reflect.Value) error {
			return g.lift(payload, v, words[1:])
		})
	}
	return g.scalar(t, v, words[0])
}

// load does the same for a value in memory.
func (g *Guest) load(t *wit.Type, v reflect.Value, at uint32) error {
	b, ok := g.Memory.Read(at, t.Size)
	if !ok || at%t.Align != 0 {
		return fmt.Errorf("a value of %d bytes at %#x, want a multiple of %d inside the memory", t.Size, at, t.Align)
	}
	switch t.Kind {
	case wit.String, wit.List:
		return g.span(t, v, binary.LittleEndian.Uint32(b), binary.LittleEndian.Uint32(b[4:]))
	case wit.Record:
		for i, f := range t.Fields {
			if err := g.load(f.Type, v.Field(i), at+f.Offset); err != nil {
				return err
			}
		}
		return nil
	case wit.Variant:
		return g.choose(t, v, uint32(number(b[:t.Tag()])), func(payload *wit.Type, v reflect.Value) error {
			return g.load(payload, v, at+t.Fields[0].Offset) // that of all payloads
		})
	}
	return g.scalar(t, v, number(b))
}

// number reads 1, 2, 4 or 8 bytes.
func number(b []byte) uint64 {
	var all [8]byte
	copy(all[:], b)
	return binary.LittleEndian.Uint64(all[:])
}

// scalar lifts a single core value.
func (g *Guest) scalar(t *wit.Type, v reflect.Value, word uint64) error {
	unused := 64 - 8*t.Size
	switch t.Kind {
	case wit.Resource, wit.Borrow:
		return g.resource(t, v, uint32(word))
	case wit.Signed:
		v.SetInt(int64(word<<unused) >> unused)
	case wit.Flags:
		v.SetUint(word & (1<<len(t.Fields) - 1))
	default:
		word = word << unused >> unused
		if v.Kind() == reflect.Bool {
			v.SetBool(word != 0)
		} else {
			v.SetUint(word)
		}
	}
	return nil
}

func (g *Guest) resource(t *wit.Type, v reflect.Value, index uint32) error {
	find, of := g.Handles.take, t
	if t.Kind == wit.Borrow {
		find, of = g.Handles.get, t.Of
	}
	object, err := find(index, of)
	if err == nil {
		v.Set(reflect.ValueOf(object))
	}
	return err
}

// span lifts a string or a list of n elements.
func (g *Guest) span(t *wit.Type, v reflect.Value, at, n uint32) error {
	element := t.Of
	if t.Kind == wit.String || element.Size == 1 && element.Kind == wit.Unsigned {
		b, ok := g.Memory.Read(at, n)
		switch {
		case !ok:
			return fmt.Errorf("%d bytes at %#x are outside the memory of %d bytes", n, at, g.Memory.Size())
		case t.Kind == wit.List:
			v.SetBytes(b[:n:n])
		case n > maxString:
			return fmt.Errorf("a string of %d bytes, at most %d are allowed", n, maxString)
		case !utf8.Valid(b):
			return fmt.Errorf("the string of %d bytes at %#x is not valid UTF-8", n, at)
		default:
			v.SetString(string(b))
		}
		return nil
	}
	switch {
	case n == 0:
		return nil
	case n > maxElements:
		return fmt.Errorf("a list of %d elements, at most %d are allowed", n, maxElements)
	case uint64(at)+uint64(n)*uint64(element.Size) > uint64(g.Memory.Size()):
		return fmt.Errorf("a list of %d elements at %#x is outside the memory of %d bytes", n, at, g.Memory.Size())
	}
	v.Set(reflect.MakeSlice(v.Type(), int(n), int(n)))
	for i := range n {
		if err := g.load(element, v.Index(int(i)), at+i*element.Size); err != nil {
			return fmt.Errorf("element %d: %w", i, err)
		}
	}
	return nil
}

// choose lifts a variant; lift sets the payload's value.
func (g *Guest) choose(t *wit.Type, v reflect.Value, which uint32, lift func(*wit.Type, reflect.Value) error) error {
	if uint64(which) >= uint64(len(t.Fields)) {
		return fmt.Errorf("case %d of %s, which has %d", which, t, len(t.Fields))
	}
	payload := t.Fields[which].Type
	switch {
	case t.IsEnum():
		v.SetUint(uint64(which))
		return nil
	case t.IsOption() && which == 0:
		return nil
	case t.IsOption() && payload.Kind == wit.Resource:
		return lift(payload, v)
	case t.IsOption():
		v.Set(reflect.New(v.Type().Elem()))
		return lift(payload, v.Elem())
	}
	v.Field(0).SetUint(uint64(which))
	if payload == nil {
		return nil
	}
	value := v.Field(1)
	if value.Kind() != reflect.Interface || payload.Kind == wit.Resource {
		return lift(payload, value)
	}
	// The function takes payloads of several types: each has the Go type closest to it.
	if natural := natural(payload); natural != nil {
		found := reflect.New(natural).Elem()
		if err := lift(payload, found); err != nil {
			return err
		}
		value.Set(found)
	}
	return nil
}

var unsigned = map[uint32]reflect.Type{
	1: reflect.TypeFor[uint8](), 2: reflect.TypeFor[uint16](), 4: reflect.TypeFor[uint32](), 8: reflect.TypeFor[uint64](),
}

// natural returns a Go type for the payload of a variant, or nil for payloads without a suitable one.
func natural(t *wit.Type) reflect.Type {
	switch {
	case t.Kind == wit.Unsigned:
		return unsigned[t.Size]
	case t.Kind == wit.String:
		return reflect.TypeFor[string]()
	case t.IsOption() && natural(t.Fields[1].Type) != nil:
		return reflect.PointerTo(natural(t.Fields[1].Type))
	case t.Kind == wit.Variant && !t.IsOption() && !t.IsEnum():
		return reflect.TypeFor[Variant]()
	}
	return nil
}
