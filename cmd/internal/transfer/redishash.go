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
	// heldBytes bounds the hashes that wait in memory for the TTLs of their fields. Others are read again, one by one.
	heldBytes = 32 << 20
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

// hashes yields the hashes that can be imported, and records why others cannot.
func (i *redisImport) hashes(keys []string) iter.Seq2[records.Record, error] {
	return func(yield func(records.Record, error) bool) {
		give := func(hashes []*redisHash, err error) bool {
			if err == nil {
				err = i.checkFieldTTLs(hashes)
			}
			if err != nil {
				yield(records.Record{}, err)
				return false
			}
			for _, h := range hashes {
				if r, ok := i.recordOf(h); ok && !yield(r, nil) {
					return false
				}
			}
			return true
		}
		for some := range slices.Chunk(keys, hashesAtOnce) {
			short, long, err := i.firstPages(some)
			if !give(short, err) {
				return
			}
			for _, key := range long {
				if h, err := i.longHash(key); !give([]*redisHash{h}, err) {
					return
				}
			}
		}
	}
}

// firstPages returns the hashes that end with their first page, and the keys of the others.
func (i *redisImport) firstPages(keys []string) (short []*redisHash, long []string, err error) {
	for _, key := range keys {
		i.askFields(key, "0", firstFields)
	}
	held := 0
	for _, key := range keys {
		h := &redisHash{key: key, names: make(map[string]bool)}
		if err := i.receiveFields(h); err != nil {
			return nil, nil, err
		}
		if h.ended() && held < heldBytes {
			short, held = append(short, h), held+h.bytes
		} else {
			long = append(long, key)
		}
	}
	return short, long, nil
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
	h.expiry, err = i.receiveExpiry()
	h.gone = h.expiry.Equal(vanished)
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

// checkFieldTTLs marks the hashes in which a field expires, because the bucket would keep that field for ever.
func (i *redisImport) checkFieldTTLs(hashes []*redisHash) error {
	if i.noFieldTTLs || i.ignoreExpiry {
		return nil
	}
	hashes = slices.DeleteFunc(slices.Clone(hashes), func(h *redisHash) bool { return h.gone || h.why != "" })
	for _, h := range hashes {
		for fields := range slices.Chunk(h.fields, moreFields) {
			command := []string{"HTTL", h.key, "FIELDS", strconv.Itoa(len(fields))}
			for _, f := range fields {
				command = append(command, string(f.Name))
			}
			i.from.Send(command...)
		}
	}
	for _, h := range hashes {
		var left []kv.Field
		for fields := range slices.Chunk(h.fields, moreFields) {
			existing, err := i.receiveFieldTTLs(h, fields)
			if err != nil {
				return fmt.Errorf("HTTL: %w", err)
			}
			left = append(left, existing...)
		}
		h.fields = left
	}
	return nil
}

// receiveFieldTTLs receives the reply to HTTL for some fields of a hash, and returns those that still exist. The others
// may have expired since they were read.
func (i *redisImport) receiveFieldTTLs(h *redisHash, fields []kv.Field) (existing []kv.Field, err error) {
	answer, err := i.from.Receive()
	ttls, _ := answer.([]any)
	switch {
	case isRefusal(err, "ERR"): // an unknown command, as before Redis 7.4
		i.noFieldTTLs = true
		return fields, nil
	case isOtherType(err):
		h.why = replaced
		return nil, nil
	case err != nil:
		return nil, err
	case len(ttls) != len(fields):
		return nil, fmt.Errorf("got %.80v, want %d numbers", answer, len(fields))
	}
	for n, f := range fields {
		switch ttls[n] {
		case int64(-1):
			existing = append(existing, f)
		case int64(-2):
		default:
			h.why = fmt.Sprintf("its field %.60q has a TTL, and only whole keys can expire", f.Name)
		}
	}
	return existing, nil
}

// recordOf returns the pair of a hash that has ended, or records why it is skipped.
func (i *redisImport) recordOf(h *redisHash) (r records.Record, ok bool) {
	if h.gone || h.why == "" && len(h.fields) == 0 { // it has expired, if any fields were read
		return records.Record{Key: i.name([]byte(h.key)), Expiry: vanished}, len(h.names) > 0
	}
	if h.why != "" {
		i.skip(h.key, h.why)
		return r, false
	}
	r = records.Record{Key: i.name([]byte(h.key)), Value: kv.AppendHash(nil, h.fields), Type: kv.TypeHash, Expiry: h.expiry}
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
