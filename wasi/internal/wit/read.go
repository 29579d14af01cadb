package wit

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
)

// Package has the interfaces that were read.
type Package struct {
	// Functions has the functions by interface, without version, and name.
	Functions map[string]map[string]*Function
	// Version is the version of the last file's package.
	Version string

	interfaces map[string]map[string]*Type // types by interface and name
}

// Read parses WIT files, which may use each other's types.
func Read(files ...string) (*Package, error) {
	p := &Package{Functions: make(map[string]map[string]*Function), interfaces: make(map[string]map[string]*Type)}
	for _, text := range files {
		r := reader{p: p, tokens: tokens.FindAllString(comments.ReplaceAllString(text, ""), -1)}
		if err := r.file(); err != nil {
			return nil, fmt.Errorf("%s: %w", r.iface, err)
		}
	}
	for name, types := range p.interfaces {
		for _, t := range types {
			if _, err := t.finish(); err != nil {
				return nil, fmt.Errorf("%s: %w", name, err)
			}
		}
		for _, f := range p.Functions[name] {
			if err := f.finish(); err != nil {
				return nil, fmt.Errorf("%s: %s: %w", name, f.Name, err)
			}
		}
	}
	return p, nil
}

func (f *Function) finish() (err error) {
	flat := 0
	for i := range f.Params {
		if f.Params[i].Type, err = f.Params[i].Type.finish(); err != nil {
			return err
		}
		flat += len(f.Params[i].Type.Flat)
	}
	if flat > maxFlatParams {
		return fmt.Errorf("its parameters take %d core values, at most %d are supported", flat, maxFlatParams)
	}
	f.Result, err = f.Result.finish()
	return err
}

var (
	comments = regexp.MustCompile(`(?m)//.*$`)
	tokens   = regexp.MustCompile(`->|%?[\w-]+(?:\.\d+(?:[\w.-]*\w)?)?|[{}()<>,:;./@=]`)
)

var errEnd = errors.New("the file ends too early")

// reader parses one file. It stops at the first error.
type reader struct {
	p      *Package
	pkg    string // "wasi:io"
	iface  string // "wasi:io/streams"
	tokens []string
	err    error
}

func (r *reader) next() string {
	if len(r.tokens) == 0 {
		if r.err == nil {
			r.err = errEnd
		}
		return ""
	}
	t := r.tokens[0]
	r.tokens = r.tokens[1:]
	return t
}

// name reads a name. A leading % distinguishes it from a keyword.
func (r *reader) name() string { return strings.TrimPrefix(r.next(), "%") }

// accept reads the next token if it is t.
func (r *reader) accept(t string) bool {
	if len(r.tokens) == 0 || r.tokens[0] != t {
		return false
	}
	r.next()
	return true
}

func (r *reader) expect(t string) {
	if got := r.next(); got != t && r.err == nil {
		r.err = fmt.Errorf("got %q, want %q before %q", got, t, r.tokens[:min(8, len(r.tokens))])
		r.tokens = nil
	}
}

// each reads items, separated by commas, up to a closing token.
func (r *reader) each(closing string, item func()) {
	for !r.accept(closing) && r.err == nil {
		item()
		r.accept(",")
	}
}

func (r *reader) file() error {
	r.expect("package")
	r.pkg = r.next()
	r.expect(":")
	r.pkg += ":" + r.next()
	r.p.Version = r.version()
	r.expect(";")
	for len(r.tokens) > 0 && r.err == nil {
		switch word := r.next(); word {
		case "interface":
			r.iface = r.pkg + "/" + r.name()
			r.p.types(r.iface)
			r.p.Functions[r.iface] = make(map[string]*Function)
			r.expect("{")
			r.each("}", r.item)
		case "world":
			r.name()
			r.expect("{")
			r.each("}", func() { r.next() })
		default:
			r.err = fmt.Errorf("got %q, want an interface", word)
		}
	}
	return r.err
}

// version reads the optional version after a package name.
func (r *reader) version() string {
	if r.accept("@") {
		return r.next()
	}
	return ""
}

// types returns the types of an interface, which may not have been parsed yet.
func (p *Package) types(iface string) map[string]*Type {
	if p.interfaces[iface] == nil {
		p.interfaces[iface] = make(map[string]*Type)
	}
	return p.interfaces[iface]
}

// named returns the type with a name, which may not have been declared yet.
func (p *Package) named(iface, name string) *Type {
	types := p.types(iface)
	if types[name] == nil {
		types[name] = &Type{Name: name, Interface: iface}
	}
	return types[name]
}

func (r *reader) item() {
	switch word := r.name(); word {
	case "use":
		r.use()
	case "type":
		t := r.p.named(r.iface, r.name())
		r.expect("=")
		t.Kind, t.Of = alias, r.typ()
		r.expect(";")
	case "record", "variant", "enum", "flags":
		t := r.p.named(r.iface, r.name())
		t.Kind = map[string]Kind{"record": Record, "variant": Variant, "enum": Variant, "flags": Flags}[word]
		r.expect("{")
		r.each("}", func() { t.Fields = append(t.Fields, r.field()) })
	case "resource":
		r.resource(r.p.named(r.iface, r.name()))
	default:
		r.expect(":")
		r.function(word, nil)
	}
}

// field reads a field with its type, or a case with an optional type.
func (r *reader) field() Field {
	f := Field{Name: r.name()}
	switch {
	case r.accept(":"):
		f.Type = r.typ()
	case r.accept("("):
		f.Type = r.typ()
		r.expect(")")
	}
	return f
}

// use reads the names of imported types, and the interface that they come from, such as "wasi:io/streams" or
// "streams".
func (r *reader) use() {
	from := r.next()
	if r.accept(":") {
		from += ":" + r.next()
		r.expect("/")
		from += "/" + r.next()
		r.version()
	} else {
		from = r.pkg + "/" + from
	}
	r.expect(".")
	r.expect("{")
	r.each("}", func() {
		name := r.name()
		t, known := r.p.named(from, name), name
		if r.accept("as") {
			known = r.name()
		}
		if own := r.p.named(r.iface, known); own != t {
			own.Kind, own.Of = alias, t
		}
	})
	r.expect(";")
}

func (r *reader) resource(t *Type) {
	t.Kind = Resource
	self := &Type{Kind: Borrow, Of: t}
	drop := "[resource-drop]" + t.Name
	r.p.Functions[r.iface][drop] = &Function{Interface: r.iface, Name: drop, Params: []Field{{Name: "self", Type: t}}, Drops: t}
	if r.accept(";") {
		return
	}
	r.expect("{")
	r.each("}", func() {
		name := r.name()
		if name == "constructor" {
			r.signature("[constructor]"+t.Name, nil).Result = t
			return
		}
		r.expect(":")
		if r.accept("static") {
			r.function("[static]"+t.Name+"."+name, nil)
		} else {
			r.function("[method]"+t.Name+"."+name, []Field{{Name: "self", Type: self}})
		}
	})
}

func (r *reader) function(name string, params []Field) {
	r.expect("func")
	r.signature(name, params)
}

// signature reads a function's parameters and result. params are added before the parameters.
func (r *reader) signature(name string, params []Field) *Function {
	f := &Function{Interface: r.iface, Name: name, Params: params}
	r.expect("(")
	r.each(")", func() { f.Params = append(f.Params, r.field()) })
	if r.accept("->") {
		f.Result = r.typ()
	}
	r.expect(";")
	r.p.Functions[r.iface][name] = f
	return f
}

func (r *reader) typ() *Type {
	name := r.name()
	var of []*Type
	if r.accept("<") {
		r.each(">", func() {
			if r.accept("_") {
				of = append(of, nil)
			} else {
				of = append(of, r.typ())
			}
		})
	}
	part := func(i int) *Type {
		if i < len(of) {
			return of[i]
		}
		return nil
	}
	switch name {
	case "list":
		return &Type{Kind: List, Of: part(0)}
	case "borrow":
		return &Type{Kind: Borrow, Of: part(0)}
	case "own":
		return part(0)
	case "option":
		return &Type{Kind: Variant, Fields: []Field{{Name: "none"}, {Name: "some", Type: part(0)}}}
	case "result":
		return &Type{Kind: Variant, Fields: []Field{{Name: "ok", Type: part(0)}, {Name: "err", Type: part(1)}}}
	case "tuple":
		t := &Type{Kind: Record}
		for _, part := range of {
			t.Fields = append(t.Fields, Field{Type: part})
		}
		return t
	}
	if t := primitives[name]; t != nil {
		return t
	}
	return r.p.named(r.iface, name)
}
