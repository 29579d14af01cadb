package resp

import "strconv"

// FlushBytes is the size at which replies are sent before the rest of the pipeline is done.
const FlushBytes = 64 << 10

// Writer collects replies in the client's protocol version, 2 or 3. Its owner sends them.
type Writer struct {
	Buf []byte
	V3  bool
	// Spill sends the replies so far, and then a large value, if any; nil: the reply may still be discarded.
	Spill func(value []byte)
	// Keep counts the bytes of a value that waits in Buf. If it returns false, the value is left out, and the caller must
	// discard the reply. nil: values are sent soon.
	Keep func(bytes int) bool
}

func (w *Writer) line(kind byte, text string) {
	w.Buf = append(w.Buf, kind)
	for i := range len(text) {
		if c := text[i]; c == '\r' || c == '\n' {
			w.Buf = append(w.Buf, ' ')
		} else {
			w.Buf = append(w.Buf, c)
		}
	}
	w.Buf = append(w.Buf, '\r', '\n')
}

func (w *Writer) number(kind byte, n int64) {
	switch u := uint64(n); { // most numbers are short lengths, for which strconv is several times slower
	case u < 10:
		w.Buf = append(w.Buf, kind, digit(u), '\r', '\n')
	case u < 100:
		w.Buf = append(w.Buf, kind, digit(u/10), digit(u), '\r', '\n')
	case u < 1000:
		w.Buf = append(w.Buf, kind, digit(u/100), digit(u/10), digit(u), '\r', '\n')
	default:
		w.Buf = append(strconv.AppendInt(append(w.Buf, kind), n, 10), '\r', '\n')
	}
}

// digit returns the last decimal digit of n.
func digit(n uint64) byte { return '0' + byte(n%10) }

// OK appends the simple string OK.
func (w *Writer) OK() { w.Buf = append(w.Buf, "+OK\r\n"...) }

// Simple appends a simple string. Line ends in it become spaces.
func (w *Writer) Simple(text string) { w.line('+', text) }

// Fail appends an error, whose text should begin with a code such as ERR.
func (w *Writer) Fail(err error) { w.line('-', err.Error()) }

// Integer appends a number.
func (w *Writer) Integer(n int64) { w.number(':', n) }

// Bool appends a boolean, which is 0 or 1 in Redis.
func (w *Writer) Bool(is bool) {
	if is {
		w.Integer(1)
	} else {
		w.Integer(0)
	}
}

// bulkFraming is the maximum size of a bulk string without its value.
const bulkFraming = len("$8388608\r\n\r\n")

// Bulk appends a value as a bulk string.
func (w *Writer) Bulk(b []byte) {
	if w.Keep != nil && !w.Keep(len(b)+bulkFraming) {
		return // the reply will be an error
	}
	w.number('$', int64(len(b)))
	w.Raw(b)
	w.Buf = append(w.Buf, '\r', '\n')
}

const (
	// spareBytes is the room that Raw leaves for the short replies after a value.
	spareBytes = 256
	// maxCopied is the size above which copying a value costs more than sending it on its own.
	maxCopied = 16 << 10
)

// Raw appends encoded bytes. With Spill, it keeps the buffer within KeptBuffer, so that its connection can reuse it.
func (w *Writer) Raw(b []byte) {
	if w.Spill != nil && len(w.Buf)+len(b)+spareBytes > KeptBuffer {
		if len(b) > maxCopied {
			w.Spill(b)
			return
		}
		w.Spill(nil)
	}
	if need := len(w.Buf) + len(b) + spareBytes; w.Spill != nil && need > cap(w.Buf) {
		w.Buf = append(make([]byte, 0, min(max(need, 2*cap(w.Buf)), KeptBuffer)), w.Buf...)
	}
	w.Buf = append(w.Buf, b...)
}

// Text appends a short bulk string, for which neither Keep nor Spill is called.
func (w *Writer) Text(s string) {
	w.number('$', int64(len(s)))
	w.Buf = append(append(w.Buf, s...), '\r', '\n')
}

// Verbatim appends a text for people to read.
func (w *Writer) Verbatim(s string) {
	if !w.V3 {
		w.Text(s)
		return
	}
	w.number('=', int64(len("txt:")+len(s)))
	w.Buf = append(append(append(w.Buf, "txt:"...), s...), '\r', '\n')
}

// Null appends a missing value.
func (w *Writer) Null() {
	if w.V3 {
		w.Buf = append(w.Buf, "_\r\n"...)
	} else {
		w.Buf = append(w.Buf, "$-1\r\n"...)
	}
}

// NullArray appends a missing array.
func (w *Writer) NullArray() {
	if w.V3 {
		w.Null()
	} else {
		w.Buf = append(w.Buf, "*-1\r\n"...)
	}
}

// Array starts an array of n elements.
func (w *Writer) Array(n int) { w.number('*', int64(n)) }

// aggregate starts n elements of a type of protocol version 3. Version 2 has only arrays.
func (w *Writer) aggregate(kind byte, n int) {
	if !w.V3 {
		kind = '*'
	}
	w.number(kind, int64(n))
}

// Map starts n key-value pairs.
func (w *Writer) Map(n int) {
	if w.V3 {
		w.number('%', int64(n))
	} else {
		w.Array(2 * n)
	}
}

// Push starts a message of n elements that is not a reply, or the reply to a subscription command.
func (w *Writer) Push(n int) { w.aggregate('>', n) }

// Types for parts of replies, besides arrays, texts and integers.
type (
	// Simple is a simple string.
	Simple string
	// Map has alternating keys and values.
	Map []any
	// Set has elements in no particular order.
	Set []any
)

// Value appends a reply that may be nested.
func (w *Writer) Value(v any) {
	switch v := v.(type) {
	case nil:
		w.Null()
	case int:
		w.Integer(int64(v))
	case int64:
		w.Integer(v)
	case string:
		w.Text(v)
	case Simple:
		w.Simple(string(v))
	case []byte:
		w.Bulk(v)
	case []string:
		w.Array(len(v))
		appendValues(w, v)
	case [][]byte:
		w.Array(len(v))
		appendValues(w, v)
	case []any:
		w.Array(len(v))
		appendValues(w, v)
	case Map:
		w.Map(len(v) / 2)
		appendValues(w, v)
	case Set:
		w.aggregate('~', len(v))
		appendValues(w, v)
	}
}

func appendValues[T any](w *Writer, all []T) {
	for _, v := range all {
		w.Value(v)
	}
}

// Message appends a message with the given texts.
func (w *Writer) Message(parts ...string) {
	w.Push(len(parts))
	for _, part := range parts {
		w.Text(part)
	}
}

// AppendCommand appends a command as clients send it: an array of bulk strings.
func AppendCommand(dst []byte, args ...string) []byte {
	w := Writer{Buf: dst}
	w.Array(len(args))
	for _, arg := range args {
		w.Text(arg)
	}
	return w.Buf
}
