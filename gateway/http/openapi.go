package httpapi

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"time"
)

// object is a JSON object of the document. encoding/json sorts its fields, so the document is always the same.
type object = map[string]any

// describe generates the OpenAPI document from the table.
func describe(version string) []byte {
	version = cmp.Or(version, "unknown")
	s := schemas{}
	paths := object{}
	for path, byMethod := range table {
		item := object{}
		for method, o := range byMethod {
			if !o.hidden {
				item[strings.ToLower(method)] = s.operation(path, o)
				paths[path] = item
			}
		}
	}
	doc := object{
		"openapi": "3.1.0",
		"info": object{
			"title": "manykv", "version": version, "license": object{"name": "Apache-2.0", "identifier": "Apache-2.0"},
			"description": "A replicated key-value store for batches. Percent-encode keys and bucket names in paths, including slashes. " +
				"Integers in responses stay below 2^53, unless a field with the suffix _text repeats them as strings.",
		},
		"servers":    []object{{"url": "/"}},
		"paths":      paths,
		"security":   []object{{}, {"secret": []string{}}},
		"components": object{"schemas": s, "securitySchemes": object{"secret": object{"type": "http", "scheme": "bearer", "description": "The secret of a user."}}},
	}
	b, err := json.Marshal(doc)
	if err != nil { // only a bug in the table causes this
		panic(err)
	}
	return append(b, '\n')
}

// schemas has the schemas of Go types by type name.
type schemas map[string]any

func (s schemas) operation(path string, o *operation) object {
	params := []object{}
	for _, name := range []string{"bucket", "key"} {
		if strings.Contains(path, "{"+name+"}") {
			params = append(params, object{"name": name, "in": "path", "required": true, "schema": object{"type": "string"}})
		}
	}
	for _, p := range o.params {
		in := "query"
		if p.header {
			in = "header"
		}
		param := object{"name": p.name, "in": in, "description": p.says, "schema": p.schema()}
		if p.required {
			param["required"] = true
		}
		params = append(params, param)
	}
	answers := object{"default": object{
		"description": "An error.", "content": object{"application/problem+json": object{"schema": s.of(reflect.TypeFor[Problem]())}},
	}}
	for _, a := range o.answers {
		answers[fmt.Sprint(a.status)] = s.answer(&a)
	}
	described := object{"operationId": o.id, "summary": o.summary, "parameters": params, "responses": answers}
	if o.public {
		described["security"] = []object{}
	}
	if o.body != nil {
		described["requestBody"] = object{"required": true, "content": s.requestContent(o)}
	} else if slices.ContainsFunc(o.params, func(p *parameter) bool { return !p.header && p != named }) {
		// As a requestBody, this would add an argument to the methods of generated clients.
		described["description"] = "The query parameters may also be fields of a JSON object in the body."
	}
	return described
}

func (p *parameter) schema() object {
	schema := scalar(p.kind)
	if p.enum != nil {
		schema["enum"] = p.enum
	}
	return schema
}

func (s schemas) answer(a *answer) object {
	described := object{"description": a.says}
	if a.body != nil {
		described["content"] = s.content(a.body)
	}
	headers := object{}
	for _, h := range a.headers {
		headers[h.name] = object{"description": h.says, "schema": h.schema()}
	}
	if len(headers) > 0 {
		described["headers"] = headers
	}
	return described
}

// content describes a body, given a value of its type.
func (s schemas) content(body any) object {
	switch body := body.(type) {
	case []byte:
		return object{"application/octet-stream": object{"schema": object{"type": "string", "format": "binary"}}}
	case stream:
		return object{"text/event-stream": object{"schema": object{"type": "string", "description": string(body)}}}
	}
	return object{"application/json": object{"schema": s.of(reflect.TypeOf(body))}}
}

// stream describes a response of server-sent events.
type stream string

// of returns the schema of a type as encoding/json writes it.
func (s schemas) of(t reflect.Type) object {
	switch {
	case t == reflect.TypeFor[time.Time]():
		return object{"type": "string", "format": "date-time"}
	case t == reflect.TypeFor[json.RawMessage](): // the fields of a hash
		return object{"type": "object", "additionalProperties": scalar(reflect.String)}
	case t.Kind() == reflect.Pointer:
		return s.of(t.Elem())
	case t.Kind() == reflect.Slice:
		items := s.of(t.Elem())
		if t.Elem().Kind() == reflect.Pointer { // elements may be null
			items = object{"anyOf": []object{items, {"type": "null"}}}
		}
		return object{"type": "array", "items": items}
	case t.Kind() == reflect.Struct:
		if _, ok := s[t.Name()]; !ok {
			s[t.Name()] = structure(t, func(f reflect.StructField) object { return s.of(f.Type) })
		}
		return reference(t.Name())
	case t.Kind() == reflect.Map:
		return object{"type": "object"}
	}
	return scalar(t.Kind())
}

func reference(name string) object { return object{"$ref": "#/components/schemas/" + name} }

func scalar(kind reflect.Kind) object {
	switch kind {
	case reflect.String:
		return object{"type": "string"}
	case reflect.Bool:
		return object{"type": "boolean"}
	case reflect.Float64:
		return object{"type": "number", "format": "double"}
	case reflect.Int, reflect.Int64:
		return object{"type": "integer", "format": "int64"}
	case reflect.Uint64:
		return object{"type": "integer", "format": "uint64", "minimum": 0}
	default: // only a bug in our own types leads here
		panic(fmt.Sprintf("httpapi: no schema for %s", kind))
	}
}

// structure describes a struct, with a function for the schema of each field.
func structure(t reflect.Type, schemaOf func(reflect.StructField) object) object {
	fields, required := object{}, []string{}
	for _, f := range reflect.VisibleFields(t) {
		name, options, _ := strings.Cut(f.Tag.Get("json"), ",")
		if f.Anonymous || name == "" {
			continue
		}
		field := schemaOf(f)
		if says := f.Tag.Get("doc"); says != "" {
			field["description"] = says
		}
		if enum := f.Tag.Get("enum"); enum != "" {
			field["enum"] = strings.Split(enum, ",")
		}
		if !slices.Contains(strings.Split(options, ","), "omitempty") && !strings.Contains(options, "omitzero") {
			required = append(required, name)
		}
		fields[name] = field
	}
	return object{"type": "object", "properties": fields, "required": required}
}

func sendDocument(c *request) error {
	c.begin(http.StatusOK, "application/json")
	_ = c.write(c.h.document)
	return nil
}
