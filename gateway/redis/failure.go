package redis

import (
	"errors"

	"github.com/manykv/manykv/kv"
)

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
