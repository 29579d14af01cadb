package parquet

// Arrow's writers save their schema in the footer, as a message of the Arrow IPC format. The numbers in this file are
// those of its Message.fbs and Schema.fbs. Reading these few fields is far less code than the Arrow library.

import (
	"encoding/base64"
	"strings"
	"time"
)

// arrowType identifies a type of Arrow.
type arrowType uint8

const (
	arrowInt       arrowType = 2
	arrowFloat     arrowType = 3
	arrowDate      arrowType = 8
	arrowTime      arrowType = 9
	arrowTimestamp arrowType = 10
	arrowInterval  arrowType = 11 // of months, unless it is stored as an INTERVAL
	arrowDuration  arrowType = 18
)

// The positions of the fields in Arrow's tables.
const (
	messageHeader = 2
	schemaFields  = 1
	fieldName     = 0
	fieldKind     = 2
	fieldType     = 3
	fieldChildren = 5
	fieldMetadata = 6
)

// maxExtension limits the name and the metadata of an extension type. Those that are understood are short.
const maxExtension = 256

// arrowUnits are indexed by Arrow's TimeUnit.
var arrowUnits = [4]time.Duration{time.Second, time.Millisecond, time.Microsecond, time.Nanosecond}

// arrowHints returns the hints of an encoded schema; none if it is invalid.
func arrowHints(encoded string) map[string][]hint {
	b, err := base64.StdEncoding.DecodeString(encoded)
	if err != nil {
		return nil
	}
	message := strings.TrimPrefix(string(b), "\xff\xff\xff\xff") // older writers omit this marker
	f := flatBuffer{data: message[min(4, len(message)):], left: len(message) / 4}
	hints := make(map[string][]hint)
	for _, field := range f.tables(f.child(f.deref(0), messageHeader), schemaFields) {
		hints[f.string(field, fieldName)] = f.appendHints(nil, field, hint{}, 0)
	}
	if f.invalid {
		return nil
	}
	return hints
}

// appendHints appends a hint for each leaf of a field.
func (f *flatBuffer) appendHints(hints []hint, field int, parent hint, depth int) []hint {
	f.invalid = f.invalid || depth > maxDepth
	h := hint{extension: parent.extension, parameters: parent.parameters}
	for _, entry := range f.tables(field, fieldMetadata) {
		value := f.string(entry, 1)
		value = value[:min(len(value), maxExtension)]
		switch f.string(entry, 0) {
		case "ARROW:extension:name":
			h.extension = value
		case "ARROW:extension:metadata":
			h.parameters = value
		}
	}
	children := f.tables(field, fieldChildren)
	for _, child := range children {
		hints = f.appendHints(hints, child, h, depth+1)
	}
	if len(children) > 0 {
		return hints
	}
	t := f.child(field, fieldType)
	h.kind = arrowType(f.number(field, fieldKind, 1, 0))
	switch h.kind {
	case arrowInt:
		h.signed = f.number(t, 1, 1, 0) != 0
	case arrowTimestamp:
		h.unit, h.zone = arrowUnits[f.number(t, 0, 2, 0)&3], f.string(t, 1)
	case arrowTime, arrowDuration:
		h.unit = arrowUnits[f.number(t, 0, 2, 1)&3]
	}
	return append(hints, h)
}

// flatBuffer reads the FlatBuffers format. A table is identified by its offset, and 0 means that it is absent.
type flatBuffer struct {
	data    string
	left    int  // the elements of vectors that may still be read: shared tables could otherwise take exponential time
	invalid bool // set at the first error, after which all vectors are empty
}

// uint returns the little-endian number of size bytes at an offset.
func (f *flatBuffer) uint(at, size int) (n int) {
	if at < 0 || at > len(f.data)-size {
		f.invalid = true
		return 0
	}
	for i := range size {
		n |= int(f.data[at+i]) << (8 * i)
	}
	return n
}

func (f *flatBuffer) deref(at int) int { return at + f.uint(at, 4) }

// field returns the offset of a table's field, or 0.
func (f *flatBuffer) field(table, position int) int {
	if table == 0 {
		return 0
	}
	vtable, slot := table-int(int32(f.uint(table, 4))), 4+2*position
	if slot >= f.uint(vtable, 2) || f.uint(vtable+slot, 2) == 0 {
		return 0
	}
	return table + f.uint(vtable+slot, 2)
}

func (f *flatBuffer) number(table, position, size, absent int) int {
	if at := f.field(table, position); at != 0 {
		return f.uint(at, size)
	}
	return absent
}

// child returns the offset of the table, string or vector in a field, or 0.
func (f *flatBuffer) child(table, position int) int {
	if at := f.field(table, position); at != 0 {
		return f.deref(at)
	}
	return 0
}

// vector returns the offset and the number of the elements in a field, each of size bytes.
func (f *flatBuffer) vector(table, position, size int) (at, n int) {
	at = f.child(table, position)
	if at == 0 {
		return 0, 0
	}
	n = f.uint(at, 4)
	f.invalid = f.invalid || n < 0 || n > (len(f.data)-at-4)/size
	if f.invalid {
		return 0, 0
	}
	return at + 4, n
}

func (f *flatBuffer) string(table, position int) string {
	at, n := f.vector(table, position, 1)
	return f.data[at : at+n]
}

func (f *flatBuffer) tables(table, position int) (tables []int) {
	at, n := f.vector(table, position, 4)
	f.left -= n
	if f.left < 0 {
		f.invalid = true
		return nil
	}
	for i := range n {
		tables = append(tables, f.deref(at+4*i))
	}
	return tables
}
