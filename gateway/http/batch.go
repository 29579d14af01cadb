package httpapi

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/gateway/admission"
	"github.com/manykv/manykv/internal/records"
	"github.com/manykv/manykv/kv"
)

// Found is a pair in a response. The command line prints the same format, so the output of one is valid input for the
// other.
type Found struct {
	records.Line
	Version uint64  `json:"version,omitempty" doc:"With details=true."`
	TTL     float64 `json:"ttl,omitempty" doc:"With details=true: the remaining seconds until the pair expires, if it does."`
}

const lines = "application/x-ndjson"

// getMany responds with one element per key, in order: null if the key does not exist.
func getMany(c *request) error {
	reads, aged, err := c.reads()
	if err != nil {
		return err
	}
	details, err := c.flag("details")
	if err != nil {
		return err
	}
	b := c.body(int64(c.h.cfg.Limits.BatchBytes))
	defer b.done()
	keys, err := b.keys()
	if err != nil {
		return err
	}
	out := &list{c: c, lines: strings.Contains(c.r.Header.Get("Accept"), lines)}
	for len(keys) > 0 || !out.begun {
		some := keys[:min(len(keys), c.h.cfg.Limits.BatchKeys)]
		if err := c.getSome(reads, some, details, func(found []*Found) error {
			if !out.begun {
				aged.tell(c)
			}
			return out.add(found)
		}); err != nil {
			return err
		}
		keys = keys[len(some):]
	}
	return out.end()
}

// getSome reads keys. If their values are too large for one response, it splits the keys in half and retries.
func (c *request) getSome(reads Reads, keys []string, details bool, use func(found []*Found) error) error {
	room := admission.Reserve(c.h.sending)
	defer room.Close()
	var found []*Found
	room.Forget = func() { found = nil }
	err := c.readInto(room, func(ctx context.Context, bucket uint64) (size int, err error) {
		found, size, err = find(ctx, reads, bucket, keys, details)
		return size, err
	})
	if errors.Is(err, kv.ErrTooLarge) && len(keys) > 1 {
		room.Close()
		half := len(keys) / 2
		if err := c.getSome(reads, keys[:half], details, use); err != nil {
			return err
		}
		return c.getSome(reads, keys[half:], details, use)
	}
	if err != nil {
		return err
	}
	return use(found)
}

func find(ctx context.Context, reads Reads, bucket uint64, keys []string, details bool) (found []*Found, size int, err error) {
	detail := coordinator.WithValue
	if details {
		detail = coordinator.WithTTL
	}
	states, err := reads.States(ctx, bucket, keys, detail)
	found = make([]*Found, len(keys))
	for i := range states {
		item := &states[i].Item
		if item.Version == 0 {
			continue
		}
		size += len(item.Value)
		if found[i] = (&Found{Line: records.Encode(keys[i], item)}); details {
			found[i].Version, found[i].TTL = item.Version, item.TTL.Seconds()
		}
	}
	return found, size, err
}

// list is a response that is streamed: a JSON array, or lines.
type list struct {
	c     *request
	lines bool
	begun bool
	more  bool // an element has been sent
}

// add sends elements.
func (l *list) add(found []*Found) error {
	l.begin()
	var out bytes.Buffer
	e := json.NewEncoder(&out)
	e.SetEscapeHTML(false)
	for _, f := range found {
		if l.more && !l.lines {
			out.WriteString(",\n")
		}
		l.more = true
		if err := e.Encode(f); err != nil {
			return err
		}
		if !l.lines {
			out.Truncate(out.Len() - 1) // the line break
		}
		if out.Len() > writeBytes {
			if err := l.c.write(out.Bytes()); err != nil {
				return err
			}
			out.Reset()
		}
	}
	return l.c.write(out.Bytes())
}

func (l *list) begin() {
	if l.begun {
		return
	}
	l.begun, l.c.begun = true, true
	kind := "application/json"
	if l.lines {
		kind = lines
	}
	l.c.w.Header().Set("Content-Type", kind)
	l.c.w.WriteHeader(http.StatusOK)
	if !l.lines {
		_ = l.c.write([]byte("[")) // the next write returns the error, too
	}
}

func (l *list) end() error {
	if l.lines {
		return nil
	}
	return l.c.write([]byte("]\n"))
}

func (c *request) flag(name string) (bool, error) {
	switch text := c.query.Get(name); text {
	case "", "false":
		return false, nil
	case "true":
		return true, nil
	default:
		return false, fmt.Errorf("%w: %s=%.40q, want true or false", kv.ErrInvalid, name, text)
	}
}
