package httpapi

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"reflect"
	"slices"
	"strings"

	"github.com/manykv/manykv/internal/records"
	"github.com/manykv/manykv/kv"
)

// A request must not succeed if it has an option that the operation would ignore. Unknown query parameters and fields
// are all refused. Headers need more care, because browsers, proxies and libraries add many of their own.

// readOptions checks the headers, body and parameters against the table, and reads the consistency level and the TTL.
func (c *request) readOptions(o *operation) (err error) {
	if err := c.checkHeaders(o); err != nil {
		return err
	}
	if o.body == nil && c.r.ContentLength != 0 {
		if err := c.readBodyParameters(o); err != nil {
			return err
		}
	}
	for _, p := range o.params {
		if p.required && c.query.Get(p.name) == "" {
			return fmt.Errorf("%w: the URL lacks the parameter %q", kv.ErrInvalid, p.name)
		}
		if text := c.query.Get(p.name); p.kind == reflect.Bool && text != "" && text != "true" && text != "false" {
			return fmt.Errorf("%w: %s=%.40q, want true or false", kv.ErrInvalid, p.name, text)
		}
	}
	if slices.Contains(o.params, ttl) {
		if c.ttl, err = parseTTL(c.r.Header.Get(ttlHeader)); err != nil {
			return err
		}
	}
	c.level, err = kv.ParseLevel(c.query.Get("read"))
	return err
}

// isOption reports whether a header, by its canonical name, can ask for a different effect or result.
func isOption(name string) bool {
	switch name {
	case "If", "Range", "Content-Range", "Content-Encoding", idempotencyHeader:
		return true
	}
	return strings.HasPrefix(name, "If-") || strings.HasPrefix(name, "Manykv-")
}

// checkHeaders refuses options that the operation does not have, unless the result is right without them.
func (c *request) checkHeaders(o *operation) error {
	for name, values := range c.r.Header {
		if !isOption(name) {
			continue
		}
		value := strings.Join(values, ", ")
		switch p := o.header(name); {
		case p == nil && !c.harmless(o, name, value):
			return refuseHeader(o, name)
		case p != nil && p.enum != nil && !slices.Contains(p.enum, any(value)):
			return fmt.Errorf("%w: %s is %.40q, but this request accepts only %v", kv.ErrInvalid, name, value, p.enum[0])
		case p == ttl && slices.ContainsFunc(values, func(other string) bool { return other != values[0] }):
			return fmt.Errorf("%w: %s is %.40q, want one number of seconds", kv.ErrInvalid, p.name, value)
		}
	}
	return nil
}

// header returns the operation's header with this name, or nil.
func (o *operation) header(name string) *parameter {
	for _, p := range o.params {
		if p.header && strings.EqualFold(p.name, name) {
			return p
		}
	}
	return nil
}

// harmless reports whether the result of an operation is right although it does not have a header.
func (c *request) harmless(o *operation, name, value string) bool {
	reads := o.role != kv.RoleWrite && o.role != kv.RoleAdmin
	switch name {
	case "Manykv-Console": // the console has used it before it passed the request on
		return true
	case "If-Modified-Since": // RFC 9110 requires servers without modification times to ignore it
		return true
	case "If-None-Match", "If-Range", "Range", idempotencyHeader: // a complete, current response satisfies them
		return reads
	case "If-Unmodified-Since": // If-Match takes precedence
		return reads || c.r.Header["If-Match"] != nil
	case "If-Match":
		return reads && value == "*"
	case ttlHeader: // a client may send it with all requests, but only pairs that are written can get it
		return reads || o.deletes || value == ""
	case "Content-Encoding": // some libraries put the character set here
		return c.r.ContentLength == 0 || slices.Contains([]string{"", "identity", "utf-8", "utf8"}, strings.ToLower(value))
	case "Content-Range":
		return value == fmt.Sprintf("bytes 0-%d/%d", c.r.ContentLength-1, c.r.ContentLength)
	}
	return value == ""
}

// refuseHeader returns the error for a header that an operation does not have.
func refuseHeader(o *operation, name string) error {
	var names []string
	for _, p := range o.params {
		if p.header {
			names = append(names, p.name)
		}
	}
	advice := "it accepts " + cmp.Or(strings.Join(names, ", "), "no such headers")
	status := http.StatusBadRequest
	switch {
	case name == "Content-Encoding":
		status, advice = http.StatusUnsupportedMediaType, "send the body without an encoding"
	case name == "Content-Range":
		advice = "send the whole body at once"
	case name == typeHeader: // a client that sends back what it got must not lose the type
		advice = "set-many sets hashes from their fields, and all other writes set strings"
	case strings.HasPrefix(name, "If") && o.role == kv.RoleWrite:
		advice += "; if_version in :change and :compare-and-swap-many checks the version of each key"
	}
	return newProblem(status, "invalid", "this request does not support the header %.40s: %s", name, advice)
}

// maxParameterBytes limits a body of parameters. It has room for a prefix and two bounds, even if they are escaped.
const maxParameterBytes = 128 << 10

// readBodyParameters adds the fields of a JSON object to the query of an operation that has no body of its own.
func (c *request) readBodyParameters(o *operation) error {
	b := c.body(maxParameterBytes)
	defer b.done()
	text, err := b.all()
	if err != nil {
		return err
	}
	c.r.Body = io.NopCloser(bytes.NewReader(text)) // for the fingerprint of a write with an Idempotency-Key
	if c.harmlessBody(text) {
		return nil
	}
	if c.query == nil {
		c.query = url.Values{}
	}
	notParameters := func(err error) error {
		return fmt.Errorf("%w: the body of this request must be empty, or a JSON object of its parameters: %w", kv.ErrInvalid, err)
	}
	for e, err := range records.Elements(bytes.NewReader(text), false) {
		if err != nil {
			return notParameters(err)
		}
		if e.Null {
			continue
		}
		fields, err := e.Fields()
		if err != nil {
			return notParameters(err)
		}
		for _, f := range fields {
			if err := c.addParameter(o, f); err != nil {
				return err
			}
		}
	}
	return nil
}

// harmlessBody reports whether an unexpected body asks for nothing. Some clients send the same text with every request
// about a key. A change to a bucket is stricter, because the text could be a list of the only keys to delete.
func (c *request) harmlessBody(text []byte) bool {
	if c.declared() != declaredOther && len(bytes.TrimSpace(text)) > 0 && !json.Valid(text) {
		return false
	}
	if c.path == keyPath || c.r.Method == http.MethodGet || c.r.Method == http.MethodHead {
		return !bytes.ContainsAny(text, "{[=") // neither JSON with fields nor a form
	}
	return string(bytes.TrimSpace(text)) == `""` // how some libraries encode an empty body
}

// addParameter adds a field of the body to the query. The body may repeat what the URL says, but not contradict it.
func (c *request) addParameter(o *operation, f records.Field) error {
	name, value := strings.ToLower(f.Name), string(f.Text)
	inURL, given := c.query.Get(name), c.query.Has(name)
	switch names := c.parameters(o); {
	case isNull(f):
		return nil
	case name == keyParameter && c.path == keyPath:
		inURL, given = c.key, true
	case name == "name" && c.path == bucketPath: // as in the response to GET
		inURL, given = c.bucket, true
	case !slices.Contains(names, name):
		return fmt.Errorf("%w: unknown field %.40q in the body, want %s", kv.ErrInvalid, f.Name, cmp.Or(strings.Join(names, ", "), "none"))
	case !f.Quoted && (value[0] == '[' || value[0] == '{'):
		return fmt.Errorf("%w: %q in the body is %s, want a single value", kv.ErrInvalid, name, shown(f))
	}
	if !given {
		c.query.Set(name, value)
	} else if value != inURL {
		return fmt.Errorf("%w: %q is %s in the body, but %.40q in the URL", kv.ErrInvalid, name, shown(f), inURL)
	}
	return nil
}
