package canon

import (
	"errors"
	"fmt"
	"reflect"
)

// Call lifts the parameters from the stack, calls the function and lowers its result. An
// error means that the guest violated the ABI, or could not get a result: it must not go on.
func (f *Function) Call(g *Guest, stack []uint64) error {
	switch {
	case f.wit.Drops != nil:
		return g.Handles.drop(uint32(stack[0]), f.wit.Drops)
	case !f.call.IsValid():
		_, err := g.Handles.get(uint32(stack[0]), f.wit.Params[0].Type.Of)
		return err
	}
	var result uint32
	if f.wit.InMemory() { // checked first, so that a call that traps has no effect
		result = uint32(stack[f.words])
		if t := f.wit.Result; result%t.Align != 0 || uint64(result)+uint64(t.Size) > uint64(g.Memory.Size()) {
			return fmt.Errorf("the result's address is %#x, want a multiple of %d inside the memory", result, t.Align)
		}
	}
	in := make([]reflect.Value, f.call.Type().NumIn())
	if f.host == 1 {
		in[0] = reflect.ValueOf(g.Host)
	}
	at := 0
	for i, p := range f.wit.Params {
		v := reflect.New(f.call.Type().In(i + f.host)).Elem()
		if err := g.lift(p.Type, v, stack[at:]); err != nil {
			return fmt.Errorf("%s: %w", p.Name, err)
		}
		in[i+f.host] = v
		at += len(p.Type.Flat)
	}
	out := f.call.Call(in)
	if f.traps {
		if err, _ := out[len(out)-1].Interface().(error); err != nil {
			return err
		}
	}
	if f.wit.Result == nil {
		return nil
	}
	value, err := f.result(out)
	if err != nil {
		return err
	}
	if f.wit.InMemory() {
		return g.store(f.wit.Result, value, result)
	}
	stack[0], err = g.lower(f.wit.Result, value)
	return err
}

// result returns the function's result as one value: a result<T, E> is a variant.
func (f *Function) result(out []reflect.Value) (reflect.Value, error) {
	t := f.wit.Result
	if !t.IsResult() {
		return out[0], nil
	}
	err, _ := out[len(out)-1].Interface().(error)
	if trap, ok := errors.AsType[*Trap](err); ok {
		return reflect.Value{}, trap.Reason
	}
	var v Variant
	switch {
	case err != nil && t.Fields[1].Type == nil:
		v.Case = 1
	case err != nil:
		v = Variant{1, f.failure(t.Fields[1].Type, err)}
	case len(out) == 2:
		v.Value = out[0].Interface()
	}
	if t.IsEnum() { // no payloads
		return reflect.ValueOf(v.Case), nil
	}
	return reflect.ValueOf(v), nil
}
