package canon

import (
	"fmt"
	"reflect"

	"github.com/tetratelabs/wazero/api"

	"github.com/manykv/manykv/wasi/internal/wit"
)

// Guest is the instance that makes a call.
type Guest struct {
	Memory api.Memory
	// Allocate returns new memory of the guest, from its cabi_realloc.
	Allocate func(size, align uint32) (uint32, error)
	Handles  *Handles
	Host     any
}

// Failure returns the value of type t, the error of a result, for an error that a function
// returned.
type Failure func(t *wit.Type, err error) any

// Trap is an error of a function that ends the guest, instead of being its result.
type Trap struct{ Reason error }

func (t *Trap) Error() string { return t.Reason.Error() }

// Function is a Go function that guests can import.
type Function struct {
	wit     *wit.Function
	call    reflect.Value
	host    int  // 1: the first parameter is the host
	words   int  // number of core values of the parameters
	traps   bool // it returns an error although its result is no result<T, E>
	failure Failure
}

// Bind returns the Go function call as the function f of an interface. host has the type of
// Guest.Host. For "[resource-drop]…", call is nil, and it may be nil for a method of a
// resource that the host never makes.
func Bind(f *wit.Function, call any, host reflect.Type, failure Failure) (*Function, error) {
	bound := &Function{wit: f, failure: failure}
	if call == nil {
		if f.Drops == nil && (len(f.Params) == 0 || f.Params[0].Type.Kind != wit.Borrow) {
			return nil, fmt.Errorf("%s %s has no implementation", f.Interface, f.Name)
		}
		return bound, nil
	}
	bound.call = reflect.ValueOf(call)
	t := bound.call.Type()
	if t.NumIn() > 0 && t.In(0) == host {
		bound.host = 1
	}
	if t.NumIn()-bound.host != len(f.Params) {
		return nil, fmt.Errorf("%s %s: %v has %d parameters, want %d", f.Interface, f.Name, t, t.NumIn()-bound.host, len(f.Params))
	}
	for i, p := range f.Params {
		if err := fits(p.Type, t.In(i+bound.host)); err != nil {
			return nil, fmt.Errorf("%s %s: parameter %s: %w", f.Interface, f.Name, p.Name, err)
		}
		bound.words += len(p.Type.Flat)
	}
	var err error
	if bound.traps, err = returns(f.Result, t); err != nil {
		return nil, fmt.Errorf("%s %s: %w", f.Interface, f.Name, err)
	}
	return bound, nil
}

var errorType = reflect.TypeFor[error]()

// returns checks what a Go function returns for a result of type t, and reports whether it
// returns an error as well.
func returns(t *wit.Type, call reflect.Type) (traps bool, err error) {
	var want []*wit.Type // nil: an error
	switch {
	case t.IsResult() && t.Fields[0].Type != nil:
		want = []*wit.Type{t.Fields[0].Type, nil}
	case t.IsResult():
		want = []*wit.Type{nil}
	case t != nil:
		want = []*wit.Type{t}
	}
	if !t.IsResult() && call.NumOut() == len(want)+1 {
		want, traps = append(want, nil), true
	}
	if call.NumOut() != len(want) {
		return false, fmt.Errorf("%v returns %d values, want %d", call, call.NumOut(), len(want))
	}
	for i, w := range want {
		if w == nil && call.Out(i) != errorType {
			return false, fmt.Errorf("%v returns %v, want an error", call, call.Out(i))
		}
		if w != nil {
			if err := fits(w, call.Out(i)); err != nil {
				return false, fmt.Errorf("result: %w", err)
			}
		}
	}
	return traps, nil
}

// fits returns an error if a Go type does not correspond to a type of an interface.
func fits(t *wit.Type, g reflect.Type) error {
	ok := true
	switch {
	case g.Kind() == reflect.Interface && g.NumMethod() == 0: // decided by the value
	case t.Kind == wit.Unsigned:
		ok = g.Kind() == reflect.Bool && t.Size == 1 || g.Kind() >= reflect.Uint8 && g.Kind() <= reflect.Uint64 && g.Size() == uintptr(t.Size)
	case t.Kind == wit.Signed:
		ok = g.Kind() >= reflect.Int8 && g.Kind() <= reflect.Int64 && g.Size() == uintptr(t.Size)
	case t.Kind == wit.Flags || t.IsEnum():
		ok = g.Kind() >= reflect.Uint8 && g.Kind() <= reflect.Uint64 && g.Size() >= uintptr(t.Size)
	case t.Kind == wit.String:
		ok = g.Kind() == reflect.String
	case t.Kind == wit.List:
		ok = g.Kind() == reflect.Slice
		if ok {
			return fits(t.Of, g.Elem())
		}
	case t.Kind == wit.Record:
		ok = g.Kind() == reflect.Struct && g.NumField() == len(t.Fields)
		if ok {
			for i, f := range t.Fields {
				if err := fits(f.Type, g.Field(i).Type); err != nil {
					return fmt.Errorf("%s: %w", g.Field(i).Name, err)
				}
			}
		}
	case t.IsOption() && t.Fields[1].Type.Kind == wit.Resource:
		return fits(t.Fields[1].Type, g)
	case t.IsOption():
		ok = g.Kind() == reflect.Pointer
		if ok {
			return fits(t.Fields[1].Type, g.Elem())
		}
	case t.Kind == wit.Variant:
		ok = isVariant(g)
	default: // a resource
		ok = g.Kind() == reflect.Pointer || g.Kind() == reflect.Interface
	}
	if !ok {
		return fmt.Errorf("%v does not correspond to %s", g, t)
	}
	return nil
}

// Variant is a case of any variant.
type Variant struct {
	Case  uint8
	Value any
}

// isVariant reports whether a Go type is a struct like Variant, whose Value may have the
// type of the payloads.
func isVariant(g reflect.Type) bool {
	return g.Kind() == reflect.Struct && g.NumField() == 2 && g.Field(0).Name == "Case" && g.Field(0).Type.Kind() == reflect.Uint8 && g.Field(1).Name == "Value"
}
