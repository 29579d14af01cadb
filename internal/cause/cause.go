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

// Internal is the cause of a context that limits one step of a call. The caller's own context has not ended, so Of
// does not make it match context.Canceled or context.DeadlineExceeded.
type Internal string

func (i Internal) Error() string { return string(i) }

// Of is context.Cause, but its result also matches ctx.Err(). It matches no Class, and none of this module's types of
// errors that come with one.
func Of(ctx context.Context) error {
	err := context.Cause(ctx)
	if _, ok := err.(Internal); ok { //nolint:errorlint // a wrapped one belongs to another call
		return err
	}
	if _, ok := errors.AsType[*Class](err); ok {
		err = foreign{err}
	}
	return Ended(ctx, err)
}

// Ended makes err match ctx.Err(), and keeps its text. It is for a loop that returns the error of its last attempt
// when ctx ends. If ctx has not ended, or err is nil, it returns err.
func Ended(ctx context.Context, err error) error {
	why := ctx.Err()
	if err == nil || why == nil || errors.Is(err, why) {
		return err
	}
	return ended{err, why}
}

type ended struct {
	error
	why error // context.Canceled or context.DeadlineExceeded
}

func (e ended) Unwrap() []error { return []error{e.error, e.why} }

// Foreign wraps the error of another call. As with Of, the result matches no Class and none of this module's types.
func Foreign(err error) error { return foreign{err} }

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
