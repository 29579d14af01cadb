package redis

import (
	"errors"
	"strconv"

	"github.com/manykv/manykv/kv"
)

// replyError is an error as a client sees it: a code, a space and a description.
type replyError string

func (e replyError) Error() string { return string(e) }

// reply collects replies in the client's protocol version, 2 or 3.
type reply struct {
	b  []byte
	v3 bool
	// spill sends the replies so far, and then a large value; nil: the reply may still be discarded.
	spill func(value []byte)
	view  *view // counts the values that wait for a commit; nil: values are sent soon
}

func (r *reply) line(kind byte, text string) {
	r.b = append(r.b, kind)
	for i := range len(text) {
		if c := text[i]; c == '\r' || c == '\n' {
			r.b = append(r.b, ' ')
		} else {
			r.b = append(r.b, c)
		}
	}
	r.b = append(r.b, '\r', '\n')
}

func (r *reply) number(kind byte, n int64) {
	r.b = append(strconv.AppendInt(append(r.b, kind), n, 10), '\r', '\n')
}

func (r *reply) ok()                { r.b = append(r.b, "+OK\r\n"...) }
func (r *reply) simple(text string) { r.line('+', text) }
func (r *reply) fail(err error)     { r.line('-', err.Error()) }
func (r *reply) integer(n int64)    { r.number(':', n) }

// flag appends a boolean, which is 0 or 1 in Redis.
func (r *reply) flag(is bool) { r.integer(truth(is)) }

// bulkFraming is the most that a bulk string has besides its bytes.
const bulkFraming = len("$8388608\r\n\r\n")

func (r *reply) bulk(b []byte) {
	if r.view != nil && !r.view.keep(len(b)+bulkFraming) {
		return // the reply will be an error
	}
	r.number('$', int64(len(b)))
	if r.spill != nil && len(r.b)+len(b) > flushBytes {
		r.spill(b) // avoids a copy
	} else {
		r.b = append(r.b, b...)
	}
	r.b = append(r.b, '\r', '\n')
}

func (r *reply) text(s string) {
	r.number('$', int64(len(s)))
	r.b = append(append(r.b, s...), '\r', '\n')
}

// report appends a text for people to read.
func (r *reply) report(s string) {
	if !r.v3 {
		r.text(s)
		return
	}
	r.number('=', int64(len("txt:")+len(s)))
	r.b = append(append(append(r.b, "txt:"...), s...), '\r', '\n')
}

func (r *reply) null() {
	if r.v3 {
		r.b = append(r.b, "_\r\n"...)
	} else {
		r.b = append(r.b, "$-1\r\n"...)
	}
}

// nullArray appends a missing array.
func (r *reply) nullArray() {
	if r.v3 {
		r.null()
	} else {
		r.b = append(r.b, "*-1\r\n"...)
	}
}

// array starts an array of n elements.
func (r *reply) array(n int) { r.number('*', int64(n)) }

// aggregate starts n elements of a type of protocol version 3. Version 2 has only arrays.
func (r *reply) aggregate(kind byte, n int) {
	if !r.v3 {
		kind = '*'
	}
	r.number(kind, int64(n))
}

// dict starts n key-value pairs.
func (r *reply) dict(n int) {
	if r.v3 {
		r.number('%', int64(n))
	} else {
		r.array(2 * n)
	}
}

// push starts a message of n elements that is not a reply, or the reply to a subscription command.
func (r *reply) push(n int) { r.aggregate('>', n) }

// Types for parts of replies, besides arrays, texts and integers.
type (
	simple   string
	mapReply []any // alternating keys and values
	setReply []any
)

// value appends a reply that may be nested.
func (r *reply) value(v any) {
	switch v := v.(type) {
	case nil:
		r.null()
	case int:
		r.integer(int64(v))
	case int64:
		r.integer(v)
	case string:
		r.text(v)
	case simple:
		r.simple(string(v))
	case []byte:
		r.bulk(v)
	case []string:
		r.array(len(v))
		values(r, v)
	case [][]byte:
		r.array(len(v))
		values(r, v)
	case []any:
		r.array(len(v))
		values(r, v)
	case mapReply:
		r.dict(len(v) / 2)
		values(r, v)
	case setReply:
		r.aggregate('~', len(v))
		values(r, v)
	}
}

func values[T any](r *reply, all []T) {
	for _, v := range all {
		r.value(v)
	}
}

// Errors that several commands return, in Redis's words.
const (
	errSyntax     = replyError("ERR syntax error")
	errNotInteger = replyError("ERR value is not an integer or out of range")
	errNoKey      = replyError("ERR no such key")
	errTooLong    = replyError("ERR string exceeds maximum allowed size (proto-max-bulk-len)")
	errReaderBusy = replyError("TRYAGAIN busy: other large commands are being received; nothing was done")
)

// failure converts an error of the store to a reply.
func (s *Server) failure(db int, err error) error {
	var own replyError
	switch {
	case errors.As(err, &own):
		return own
	case errors.Is(err, kv.ErrUnknown):
		return replyError("ERR the write may or may not have been applied: " + err.Error())
	case errors.Is(err, kv.ErrNoSuchStore):
		s.opened.Delete(db)
		return replyError("TRYAGAIN the database's bucket was deleted; the next write creates it again")
	case errors.Is(err, kv.ErrNoSpace):
		return replyError("OOM " + err.Error())
	case errors.Is(err, kv.ErrBusy), errors.Is(err, kv.ErrUnavailable), errors.Is(err, kv.ErrConflict), errors.Is(err, ErrClosed):
		return replyError("TRYAGAIN " + err.Error())
	case errors.Is(err, kv.ErrAccessDenied):
		return replyError("NOPERM " + kv.Detail(kv.ErrAccessDenied, err.Error()))
	}
	return replyError("ERR " + err.Error())
}
