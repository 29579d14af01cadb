package httpapi

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"slices"
	"strings"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/gateway/guard"
	"github.com/manykv/manykv/internal/memory"
	"github.com/manykv/manykv/internal/records"
	"github.com/manykv/manykv/kv"
)

// Found is a pair in a response. The command line prints the same format, so the output of one is valid input for the
// other.
type Found struct {
	records.Line
	Version uint64  `json:"version,omitempty" doc:"With details=true."`
	TTL     float64 `json:"ttl,omitempty" doc:"With details=true: the remaining seconds until the pair expires, if it does."`
	Unread  string  `json:"unread,omitempty" enum:"unavailable,busy" doc:"With partial_after: why the key could not be read. It may exist."`
}

const lines = "application/x-ndjson"

// getMany responds with one element per key, in order: null if the key does not exist.
func getMany(c *request) error {
	details, detail := c.flag("details"), coordinator.WithValue
	if details {
		detail = coordinator.WithTTL
	}
	return readMany(c, detail, c.h.cfg.Limits.BatchKeys, func(key string, item *kv.Item) *Found {
		found := &Found{Line: records.Encode(key, item)}
		if details {
			found.Version, found.TTL = item.Version, item.TTL.Seconds()
		}
		return found
	})
}

// readMany reads the keys in the body, at most atOnce at a time, and responds with one element per key.
func readMany[T any](c *request, detail coordinator.Detail, atOnce int, element func(key string, item *kv.Item) *T) error {
	b := c.body(int64(c.h.cfg.Limits.BatchBytes))
	defer b.done()
	keys, err := b.keys(true)
	if err != nil {
		return err
	}
	if err := c.beginPartial(); err != nil {
		return err
	}

	read := func() error {
		out := &list{c: c, lines: strings.Contains(c.r.Header.Get("Accept"), lines), left: keys.count}
		defer out.release()
		chunks := keys.chunks(min(atOnce, c.h.cfg.Limits.BatchKeys))
		if keys.count == 0 { // the bucket must still exist
			chunks = slices.Values([][]string{nil})
		}
		for some := range chunks {
			unsent := some
			send := func(_ []string, states []coordinator.KeyState, failed *coordinator.UnreadError) error {
				sent := unsent[:len(states)]
				unsent = unsent[len(states):]
				unread := unreadElements(sent, failed)
				return out.add(len(sent), func(i int) any {
					switch {
					case sent[i] == nullKey:
						return nil
					case unread[i] != nil:
						return unread[i]
					case states[i].Version == 0:
						return nil
					}
					return element(sent[i], &states[i].Item)
				})
			}
			if err := c.getSome(withoutNulls(some), detail, out, send); err != nil {
				return err
			}
		}
		return out.end()
	}
	err = c.readWhole(read)
	if c.partial != nil && !c.begun && isTemporary(err) { // the bucket could not be looked up
		c.partial.failure = err
		return read()
	}
	return err
}

// withoutNulls returns keys with the empty key in place of each nullKey, which the store would refuse.
func withoutNulls(keys []string) []string {
	if !slices.Contains(keys, nullKey) {
		return keys
	}
	keys = slices.Clone(keys)
	for i := range keys {
		if keys[i] == nullKey {
			keys[i] = ""
		}
	}
	return keys
}

// getSome reads keys, whose values are valid until use returns. It reserves memory for them, and waits while there is too little.
// If the values are too large for one response, it splits the keys in half and retries. out may be nil.
// Only in a partial read can use get an error, which lists the keys whose states mean nothing.
func (c *request) getSome(
	keys []string, detail coordinator.Detail, out *list, use func([]string, []coordinator.KeyState, *coordinator.UnreadError) error,
) error {
	room := &memory.Reservation{Budget: c.h.sending}
	defer room.Close()
	var buffers coordinator.Buffers
	defer buffers.Release()
	var states []coordinator.KeyState
	discard := func() {
		states = nil
		buffers.Release()
		if out != nil && out.withheldBytes > 0 { // the request must not wait for its own memory
			out.begin()
		}
	}
	wait, cancel := c.context()
	defer cancel()
	err := guard.Read(wait, room, func() (size int, err error) {
		err = c.inBucket(func(ctx context.Context, bucket uint64) (err error) {
			buffers.Release() // an attempt with an outdated handle may have filled them
			read := func(ctx context.Context, keys []string) ([]coordinator.KeyState, error) {
				return c.reads().States(coordinator.WithMemory(ctx, room), bucket, keys, detail, &buffers)
			}
			if c.partial != nil {
				states, err = c.partial.read(ctx, bucket, keys, len(keys) == out.left, read)
			} else {
				states, err = read(ctx, keys)
			}
			return err
		})
		for i := range states {
			size += len(states[i].Value)
		}
		return size, err
	}, discard)
	if errors.Is(err, kv.ErrTooLarge) && len(keys) > 1 {
		discard()
		room.Close()
		half := len(keys) / 2
		if err := c.getSome(keys[:half], detail, out, use); err != nil {
			return err
		}
		return c.getSome(keys[half:], detail, out, use)
	}
	unread, ok := errors.AsType[*coordinator.UnreadError](err)
	switch {
	case err == nil, c.partial != nil && ok:
	case c.partial != nil && isTemporary(err): // there was no memory in time
		states, unread = allUnread(len(keys), err)
	default:
		return err
	}
	for i := range states {
		c.countKey(keys[i], false, len(states[i].Value))
	}
	return use(keys, states, unread)
}

// maxWithheld limits the part of a list that waits for the last read: about 100,000 small pairs.
const maxWithheld = 16 << 20

// list is a response that is streamed: a JSON array, or lines. It begins as late as memory allows, because until then
// the request can start again if the bucket is replaced.
type list struct {
	c     *request
	lines bool
	more  bool // an element has been added
	left  int  // how many elements have not been read yet

	withheld      [][]byte
	withheldBytes int64 // reserved in Handler.sending
}

// add sends n elements.
func (l *list) add(n int, element func(i int) any) error {
	l.left -= n
	var out bytes.Buffer
	e := json.NewEncoder(&out)
	e.SetEscapeHTML(false)
	for i := range n {
		if l.more && !l.lines {
			out.WriteString(",\n")
		}
		l.more = true
		if err := e.Encode(element(i)); err != nil {
			return err
		}
		if !l.lines {
			out.Truncate(out.Len() - 1) // the line break
		}
		if out.Len() > writeBytes {
			if err := l.write(out.Bytes()); err != nil {
				return err
			}
			out.Reset()
		}
	}
	return l.write(out.Bytes())
}

// write sends or withholds encoded elements.
func (l *list) write(b []byte) error {
	switch size := int64(len(b)); {
	case l.c.begun:
	case l.left > 0 && l.withheldBytes+size <= maxWithheld && l.c.h.sending.TakeInTurn(size):
		l.withheld = append(l.withheld, bytes.Clone(b))
		l.withheldBytes += size
		return nil
	default:
		l.begin()
	}
	return l.c.write(b)
}

// begin sends the header of the response, opens the array, and sends the withheld elements. It ignores errors, which
// the next write returns, too.
func (l *list) begin() {
	l.c.tellAge()
	if l.lines {
		l.c.begin(http.StatusOK, lines)
	} else {
		l.c.begin(http.StatusOK, "application/json")
		_ = l.c.write([]byte("["))
	}
	for _, b := range l.withheld {
		_ = l.c.write(b)
	}
	l.release()
}

func (l *list) release() {
	if l.withheldBytes > 0 {
		l.c.h.sending.Give(l.withheldBytes)
	}
	l.withheld, l.withheldBytes = nil, 0
}

func (l *list) end() error {
	if l.lines {
		return nil
	}
	return l.c.write([]byte("]\n"))
}
