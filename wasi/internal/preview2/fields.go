package preview2

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"golang.org/x/net/http/httpguts"

	"github.com/manykv/manykv/wasi/internal/canon"
)

// maxFieldBytes limits the header fields that a guest keeps in the host.
const maxFieldBytes = 1 << 20

// fields are the header or trailer fields of a message. Guests see their names in lower case.
type fields struct {
	s         *System
	h         http.Header
	immutable bool
	size      int // share of System.fieldBytes
	removed   int // values deleted from h since it was made
}

// Drop releases the memory, even if a handle of a body still refers to the fields' message.
func (f *fields) Drop() {
	f.s.fieldBytes -= f.size
	f.h, f.size = nil, 0
}

// errField is a case of header-error.
type errField uint8

const (
	invalidSyntax errField = iota
	forbidden
	immutable
)

func (e errField) Error() string {
	return [...]string{"no valid header field", "the host sets this header field itself", "the header fields cannot be changed"}[e]
}

func fieldFailure(err error) any {
	e, _ := errors.AsType[errField](err)
	return uint8(e)
}

// hopByHop has the fields about the connection, which belongs to the host.
var hopByHop = []string{
	"Connection", "Host", "Http2-Settings", "Keep-Alive", "Proxy-Authenticate", "Proxy-Authorization", "Proxy-Connection", "Te", "Transfer-Encoding", "Upgrade",
}

// received returns the fields of an incoming message.
func (s *System) received(h http.Header) *fields {
	h = h.Clone()
	for _, name := range hopByHop {
		h.Del(name)
	}
	return &fields{s: s, h: h, immutable: true}
}

// fixed returns a read-only version of the fields. It counts like a copy, because it may outlive them.
func (f *fields) fixed() (*fields, error) {
	view := &fields{s: f.s, h: f.h, immutable: true}
	return view, view.hold(f.size)
}

// hold counts bytes added by the guest.
func (f *fields) hold(n int) error {
	if f.s.fieldBytes+n > maxFieldBytes {
		return &canon.Trap{Reason: fmt.Errorf("its header fields have more than %d bytes", maxFieldBytes)}
	}
	f.s.fieldBytes += n
	f.size += n
	return nil
}

// named checks whether a field may be changed, and returns its canonical name.
func (f *fields) named(name string) (string, error) {
	canonical := http.CanonicalHeaderKey(name)
	switch {
	case !httpguts.ValidHeaderFieldName(name):
		return "", invalidSyntax
	case slices.Contains(hopByHop, canonical):
		return "", forbidden
	case f.immutable:
		return "", immutable
	}
	return canonical, nil
}

func (f *fields) get(name string) [][]byte {
	var all [][]byte
	for _, v := range f.h.Values(name) {
		all = append(all, []byte(v))
	}
	return all
}

func (f *fields) has(name string) bool { return len(f.h.Values(name)) > 0 }

// fieldValue returns a value without surrounding spaces.
func fieldValue(b []byte) (string, error) {
	v := string(bytes.Trim(b, " \t"))
	if !httpguts.ValidHeaderFieldValue(v) {
		return "", invalidSyntax
	}
	return v, nil
}

func (f *fields) add(name string, value []byte) error {
	name, err := f.named(name)
	if err != nil {
		return err
	}
	v, err := fieldValue(value)
	if err != nil {
		return err
	}
	if err := f.hold(len(name) + len(v)); err != nil {
		return err
	}
	f.h[name] = append(f.h[name], v)
	return nil
}

// set replaces the values of a field, or leaves them unchanged if a new one is invalid.
func (f *fields) set(name string, values [][]byte) error {
	for _, v := range values {
		if _, err := fieldValue(v); err != nil {
			return err
		}
	}
	if err := f.remove(name); err != nil {
		return err
	}
	for _, v := range values {
		if err := f.add(name, v); err != nil {
			return err
		}
	}
	return nil
}

func (f *fields) remove(name string) error {
	name, err := f.named(name)
	if err != nil {
		return err
	}
	for _, v := range f.h[name] {
		_ = f.hold(-len(name) - len(v)) // cannot fail, because it releases memory
		f.removed++
	}
	delete(f.h, name)
	if f.removed > len(f.h) { // a new map, because Go does not free the memory of deleted entries
		f.h, f.removed = maps.Collect(maps.All(f.h)), 0
	}
	return nil
}

// entry is a tuple<field-name, field-value>.
type entry struct {
	Name  string
	Value []byte
}

func (f *fields) entries() []entry {
	var all []entry
	for _, name := range slices.Sorted(maps.Keys(f.h)) {
		for _, v := range f.h[name] {
			all = append(all, entry{strings.ToLower(name), []byte(v)})
		}
	}
	return all
}

func (s *System) fieldsOf(entries []entry) (*fields, error) {
	f := &fields{s: s, h: make(http.Header)}
	for _, e := range entries {
		if err := f.add(e.Name, e.Value); err != nil {
			f.Drop()
			return nil, err
		}
	}
	return f, nil
}

func (f *fields) clone() (*fields, error) { return f.s.fieldsOf(f.entries()) }
