package transfer

import (
	"fmt"
	"iter"
	"slices"
	"strconv"
	"time"

	"github.com/manykv/manykv/internal/records"
	"github.com/manykv/manykv/internal/resp"
	"github.com/manykv/manykv/kv"
)

// Redis cannot tell the size of a hash, and HGETALL of a huge one would block it. So hashes are read with HSCAN,
// until they end or exceed the limit.
const (
	// hashesAtOnce is how many first pages share a round trip. Most hashes have no other page.
	hashesAtOnce = 100
	// firstFields and moreFields are about how many fields the first page and the others have.
	firstFields, moreFields = 128, 1000
)

// redisHash is a hash that is being read.
type redisHash struct {
	key    string
	cursor string
	fields []kv.Field
	names  map[string]bool // HSCAN may repeat fields
	bytes  int             // less than its encoded size
	expiry time.Time
	gone   bool   // the key no longer exists
	why    string // it is skipped
}

func (h *redisHash) ended() bool { return h.cursor == "0" || h.gone || h.why != "" }

// hashes yields the hashes that can be imported, and records why others cannot. It keeps only one in memory.
func (i *redisImport) hashes(keys []string) iter.Seq2[records.Record, error] {
	return func(yield func(records.Record, error) bool) {
		give := func(h *redisHash, err error) bool {
			if err != nil {
				yield(records.Record{}, err)
				return false
			}
			r, ok := i.recordOf(h)
			return !ok || yield(r, nil)
		}
		var long []string
		for some := range slices.Chunk(keys, hashesAtOnce) {
			for _, key := range some {
				i.askFields(key, "0", firstFields)
			}
			for _, key := range some {
				h := &redisHash{key: key, names: make(map[string]bool)}
				if err := i.receiveFields(h); err == nil && !h.ended() {
					long = append(long, key)
				} else if !give(h, err) {
					return
				}
			}
		}
		for _, key := range long {
			if !give(i.longHash(key)) {
				return
			}
		}
	}
}

// longHash reads all pages of a hash.
func (i *redisImport) longHash(key string) (*redisHash, error) {
	h := &redisHash{key: key, cursor: "0", names: make(map[string]bool)}
	for {
		i.askFields(key, h.cursor, moreFields)
		if err := i.receiveFields(h); err != nil || h.ended() {
			return h, err
		}
	}
}

// askFields asks for a page of a hash, and then for its TTL, as pairs does.
func (i *redisImport) askFields(key, cursor string, fields int) {
	i.from.Send("HSCAN", key, cursor, "COUNT", strconv.Itoa(fields))
	i.from.Send("PTTL", key)
}

// receiveFields adds the replies to askFields to a hash.
func (i *redisImport) receiveFields(h *redisHash) error {
	answer, err := i.from.ReceiveWithin(int64(i.limits.ValueBytes))
	if isOtherType(err) {
		h.why, err = replaced, nil
	} else if err == nil {
		err = h.add(answer, i.limits.ValueBytes)
	}
	if err != nil {
		return fmt.Errorf("HSCAN: %w", err)
	}
	expiry, exists, err := i.receiveExpiry()
	h.expiry, h.gone = expiry, !exists
	return err
}

// add adds a reply to HSCAN to a hash of at most maxBytes.
func (h *redisHash) add(answer any, maxBytes int) error {
	cursor, texts, ok := scanned(answer)
	if !ok || len(texts)%2 != 0 {
		return fmt.Errorf("got %.80v, want a cursor and fields", answer)
	}
	h.cursor = cursor
	for field := range slices.Chunk(texts, 2) {
		name, hasName := field[0].([]byte)
		value, hasValue := field[1].([]byte)
		if !hasName || !hasValue || h.bytes > maxBytes { // a text that is missing is resp.TooLarge
			h.why = fmt.Sprintf("%v: a hash of more than %d bytes", kv.ErrTooLarge, maxBytes)
			break
		}
		if !h.names[string(name)] {
			h.names[string(name)], h.fields = true, append(h.fields, kv.Field{Name: name, Value: value})
			h.bytes += len(name) + len(value) + 2*len("$0\r\n\r\n")
		}
	}
	return nil
}

// recordOf returns the pair of a hash that has ended, or records why it is skipped.
func (i *redisImport) recordOf(h *redisHash) (r records.Record, ok bool) {
	if h.gone || h.why == "" && len(h.fields) == 0 {
		return r, false
	}
	if h.why != "" {
		i.skip(h.key, h.why)
		return r, false
	}
	r = records.Record{Pair: kv.Pair{Key: i.name([]byte(h.key)), Value: kv.AppendHash(nil, h.fields)}, Type: kv.TypeHash, Expiry: h.expiry}
	err := checkPair(i.limits, r.Key, int64(len(r.Value)))
	if err != nil {
		i.skip(h.key, err.Error())
	}
	return r, err == nil
}

// scanned splits a reply to SCAN or HSCAN. Each of the texts is a []byte or resp.TooLarge.
func scanned(answer any) (cursor string, texts []any, ok bool) {
	page, _ := answer.([]any)
	if len(page) != 2 {
		return "", nil, false
	}
	at, _ := page[0].([]byte)
	texts, ok = page[1].([]any)
	for _, text := range texts {
		switch text.(type) {
		case []byte, resp.TooLarge:
		default:
			ok = false
		}
	}
	return string(at), texts, ok && len(at) > 0
}
