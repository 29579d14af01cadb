package httpapi

import (
	"maps"
	"reflect"
	"slices"
	"strings"
)

// The Go types of requests say what a field means, but the parser accepts more than encoding/json would write for them
// (elements.go). Alternatives are lists of types here, because generators turn anyOf into wrappers that callers must build.

// requestContent describes the body of an operation.
func (s schemas) requestContent(o *operation) object {
	t := reflect.TypeOf(o.body)
	switch {
	case t == reflect.TypeFor[[]byte]():
		return s.content(o.body)
	case t.Kind() == reflect.Struct:
		return object{"application/json": object{"schema": s.element(t)}}
	}

	text := func(says string) object { return object{"schema": object{"type": "string", "description": says}} }
	content := object{lines: text("One element of the array on each line.")}
	var items, single object
	switch t.Elem() {
	case reflect.TypeFor[string]():
		single = requestObject(reflect.TypeFor[Pair]())
		key := maps.Clone(single)
		key["type"] = []string{"string", "object", "null"}
		key["description"] = "A key, or an object with a key, such as a pair from get-many."
		s["Key"], items = key, reference("Key")
		content["text/plain"] = text("One key on each line, plain or as a JSON string.")
	case reflect.TypeFor[Pair](): // get-many returns null for a missing key
		single, items = requestObject(t.Elem()), object{"anyOf": []object{s.element(t.Elem()), {"type": "null"}}}
	default:
		single, items = requestObject(t.Elem()), s.element(t.Elem())
	}

	// A single object stands for an array of one.
	single["type"], single["items"] = []string{"array", "object"}, items
	content["application/json"] = object{"schema": single}
	return content
}

// element returns a reference to the schema of a request's object.
func (s schemas) element(t reflect.Type) object {
	s[t.Name()] = requestObject(t)
	return reference(t.Name())
}

// requestObject describes the fields of a type as the parser reads them.
func requestObject(t reflect.Type) object {
	described := structure(t, requestField)
	described["additionalProperties"] = false
	return described
}

// requestField returns the schema of a field in a request's object.
func requestField(f reflect.StructField) object {
	name, options, _ := strings.Cut(f.Tag.Get("json"), ",")
	var field object
	switch name {
	case "value":
		field = anyValue()
		field["description"] = "A string is stored as its text, and any other value as JSON."
	case "fields":
		field = object{"type": "object", "additionalProperties": anyValue(), "minProperties": 1}
	default:
		field = schemas(nil).of(f.Type) // none of these is a struct with a name
	}

	types, isList := field["type"].([]string)
	if !isList {
		types = []string{field["type"].(string)}
	}
	if pattern, isNumber := numberPatterns[field["format"]]; isNumber {
		types, field["pattern"] = append(types, "string"), pattern
	}
	// null stands for a missing field, except in the content of a pair, which is embedded.
	if options == "omitempty" && len(f.Index) == 1 {
		types = append(slices.Clip(types), "null")
	}
	if len(types) > 1 {
		field["type"] = types
	}
	return field
}

// numberPatterns describes numbers in strings, by their format.
var numberPatterns = map[any]string{
	"uint64": `^[0-9]+$`,
	"int64":  `^[-+]?[0-9]+$`,
	"double": `^\+?([0-9]+\.?[0-9]*|\.[0-9]+)([eE][-+]?[0-9]+)?$`,
}

// anyValue describes any JSON value except null. Without items and additionalProperties, some generators allow only empty ones.
func anyValue() object {
	return object{"type": []string{"string", "number", "boolean", "object", "array"}, "items": object{}, "additionalProperties": true}
}
