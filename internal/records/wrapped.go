package records

import (
	"bytes"
	"fmt"
	"regexp"
	"slices"
)

// APIs wrap their records in an object, as in {"Items":[...],"Count":2}. That is also a valid object
// of keys and values, but reading it as one would store all records under a single key.

// wrapperNames are the folded names under which APIs commonly return records.
var wrapperNames = []string{
	"data", "docs", "documents", "entities", "entries", "hits", "items", "kvs", "pairs", "records",
	"response", "result", "results", "rows", "values",
}

// maxWrappers limits the depth of the search for records. GraphQL's are in .data.users.nodes.
const maxWrappers = 3

// wrapped is a part of an object that may hold the input's records.
type wrapped struct {
	path    string // as a jq filter; "" if there is no such part
	typical bool   // it is a list, and its path begins with one of wrapperNames
}

// findWrapped returns the part of an object that most likely holds records. named reports whether
// the outermost field has one of wrapperNames.
func findWrapped(fields []field, depth int, named bool) (best wrapped) {
	for i := range fields {
		f := &fields[i]
		known := slices.Contains(wrapperNames, folded(f.name))
		typical := named || known && depth == 1
		var inner wrapped
		switch {
		case f.kind == '[' && (bytes.HasPrefix(f.text, []byte("[{")) || known && f.text[1] == '['):
			inner.typical = typical
		case f.kind == '{' && depth < maxWrappers:
			inner = findWrapped(f.firstMembers(), depth+1, typical)
			if inner.path == "" && (!known || depth > 1) {
				continue
			}
		default:
			continue
		}
		if best.path == "" || inner.typical && !best.typical {
			best = wrapped{path: jqField(f.name) + inner.path, typical: inner.typical}
		}
	}
	return best
}

// firstMembers returns up to fewFields members of a field whose value is an object.
func (f *field) firstMembers() (members []field) {
	t := lineText(f.text, f.line)
	_ = t.members(func(i int) error { // the text has been parsed before
		name, err := t.name(nil)
		member := field{name: string(name)}
		if err != nil || i == fewFields || t.value(&member) != nil {
			return errStopped
		}
		members = append(members, member)
		return nil
	})
	return members
}

var identifier = regexp.MustCompile(`^[A-Za-z_]\w*$`)

// jqField returns the jq filter that selects a field.
func jqField(name string) string {
	if identifier.MatchString(name) {
		return "." + name
	}
	return "." + QuotedKey(name)
}

func (w wrapped) advice() string {
	return fmt.Sprintf("if the records are inside %s, import the output of jq '%[1]s' FILE", w.path)
}

// checkWrapper refuses an object that may be an API's response.
func (r *jsonReader) checkWrapper(o *object) error {
	w := findWrapped(o.fields, 1, false)
	if w.path == "" {
		return nil
	}
	return r.t.errorAt(o.line, "an object that may wrap the records: %s; with --format %s every field is a key", w.advice(), Object)
}
