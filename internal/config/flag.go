package config

import (
	"fmt"
	"reflect"
)

// Flag makes a setting usable as a flag (pflag.Value). To is a pointer, as for Set.
type Flag struct {
	Setting string
	To      any
}

// Set parses text.
func (v *Flag) Set(text string) error { return Set(v.Setting, v.To, text) }

// Type returns the kind of value, for help texts.
func (v *Flag) Type() string {
	switch {
	case IsSize(v.Setting):
		return "size"
	case reflect.TypeOf(v.To) == reflect.TypeFor[*string]():
		return "string"
	default:
		return "int"
	}
}

// String returns the value, or "" if it is not set.
func (v *Flag) String() string {
	if value := reflect.ValueOf(v.To); value.IsValid() && !value.Elem().IsZero() {
		return fmt.Sprint(value.Elem())
	}
	return ""
}
