package cause

import (
	"context"
	"errors"
	"reflect"
	"strings"
)

// Class is an error that says what became of a call, such as "not sent". It describes only the call that returns it.
type Class struct {
	Text   string
	Within error // a wider class that it also matches; may be nil
}

func (c *Class) Error() string { return c.Text }

// Unwrap returns the wider class.
func (c *Class) Unwrap() error { return c.Within }

// NewClass returns a Class that is not part of a wider one.
func NewClass(text string) error { return &Class{Text: text} }

// Of is context.Cause, but its result matches no Class and none of this module's types of errors.
func Of(ctx context.Context) error {
	err := context.Cause(ctx)
	if _, ok := errors.AsType[*Class](err); !ok {
		return err
	}
	return foreign{err}
}

// foreign is the error of another call. It has no Unwrap, which would let errors.Is find the classes.
type foreign struct{ err error }

func (f foreign) Error() string { return f.err.Error() }

func (f foreign) Is(target error) bool {
	_, isClass := target.(*Class)
	return !isClass && errors.Is(f.err, target)
}

func (f foreign) As(target any) bool {
	t := reflect.TypeOf(target).Elem()
	if t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	module, _, _ := strings.Cut(reflect.TypeFor[Class]().PkgPath(), "internal/")
	return !strings.HasPrefix(t.PkgPath(), module) && errors.As(f.err, target)
}
