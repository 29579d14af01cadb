package redis

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// Redis keys are any bytes, ours are UTF-8. Each byte that is not part of valid UTF-8 becomes the private-use
// character escapes plus that byte. So does each byte of these characters themselves, which hardly ever occur in keys.
// Everything else stays the same.
const (
	escapes     rune = 0xE000
	firstEscape      = escapes + utf8.RuneSelf
	lastEscape       = escapes + 0xFF
)

// appendKey appends the stored form of a Redis key.
func appendKey(dst, key []byte) []byte {
	for i := 0; i < len(key); {
		if key[i] < utf8.RuneSelf {
			dst = append(dst, key[i])
			i++
			continue
		}
		r, size := utf8.DecodeRune(key[i:])
		if r == utf8.RuneError && size == 1 || firstEscape <= r && r <= lastEscape {
			for _, b := range key[i : i+size] {
				dst = utf8.AppendRune(dst, escapes+rune(b))
			}
		} else {
			dst = append(dst, key[i:i+size]...)
		}
		i += size
	}
	return dst
}

// A key with many invalid bytes would be up to three times as long. If that exceeds the default limit of keys, only
// its head is stored like this, followed by packedMark and the rest in Base64.
const (
	packedHead = 256
	// packedMark escapes bytes that are valid UTF-8, which appendKey never does.
	packedMark = "\uE0C2\uE080"
)

var packedAbove = kv.Limits{}.WithDefaults().KeyBytes

// storedKey returns the stored form of a Redis key, given the limit of keys.
func storedKey(key []byte, limit int) []byte {
	escaped := appendKey(nil, key)
	if len(escaped) <= limit || len(key) <= packedHead || limit != packedAbove {
		return escaped
	}
	packed := base64.RawStdEncoding.AppendEncode(append(appendKey(nil, key[:packedHead]), packedMark...), key[packedHead:])
	if len(packed) > limit || hashTag(packed) != hashTag(escaped) {
		return escaped
	}
	return packed
}

// hashTag returns a key's hash tag, or "".
func hashTag(key []byte) string {
	if tag := sharding.TagOf(sharding.HashTags, string(key)); len(tag) < len(key) {
		return tag
	}
	return ""
}

// StoredKey returns the stored form of a Redis key, for programs that write pairs for Redis clients.
func StoredKey(key []byte) string { return string(storedKey(key, packedAbove)) }

// tooLong reports whether a key, in its stored form, cannot exist.
func (s *Server) tooLong(key string) bool { return len(key) > s.cfg.Limits.KeyBytes }

// checkKeys returns an error if one of the keys, in their stored form, cannot be written.
func (s *Server) checkKeys(keys []string) error {
	i := slices.IndexFunc(keys, s.tooLong)
	if i < 0 {
		return nil
	}
	size, maxBytes := len(redisKey(keys[i])), s.cfg.Limits.KeyBytes
	if size <= maxBytes {
		return fmt.Errorf("%w: a binary key of %d bytes takes %d when it is stored, at most %d are allowed", kv.ErrTooLarge, size, len(keys[i]), maxBytes)
	}
	return fmt.Errorf("%w: a key of %d bytes, at most %d are allowed", kv.ErrTooLarge, size, maxBytes)
}

// redisKey returns the Redis key with this stored form.
func redisKey(key string) string {
	if !strings.Contains(key, "\xee\x82") && !strings.Contains(key, "\xee\x83") {
		return key // it contains no escaped byte
	}
	if head, rest, ok := strings.Cut(key, packedMark); ok {
		if tail, err := base64.RawStdEncoding.DecodeString(rest); err == nil {
			return redisKey(head) + string(tail)
		}
	}
	b := make([]byte, 0, len(key))
	for _, r := range key {
		if firstEscape <= r && r <= lastEscape {
			b = append(b, byte(r-escapes))
		} else {
			b = utf8.AppendRune(b, r)
		}
	}
	return string(b)
}

// keyPrefix returns the common prefix of the stored forms of all keys that begin with prefix. The last bytes of prefix
// may be an incomplete character.
func keyPrefix(prefix []byte) string {
	prefix = prefix[:min(len(prefix), packedHead)]
	for range utf8.UTFMax - 1 {
		if r, size := utf8.DecodeLastRune(prefix); r != utf8.RuneError || size != 1 {
			break
		}
		prefix = prefix[:len(prefix)-1]
	}
	return string(appendKey(nil, prefix))
}

// isPlain reports whether a key's stored form has the same bytes.
func isPlain(key []byte) bool {
	if bytes.IndexByte(key, 0xee) < 0 { // faster than the two searches below
		return utf8.Valid(key)
	}
	return utf8.Valid(key) && !bytes.Contains(key, []byte("\xee\x82")) && !bytes.Contains(key, []byte("\xee\x83"))
}

// appendKeys appends the stored form of every step-th argument. Their text shares one allocation.
func (s *Server) appendKeys(dst []string, args [][]byte, step int) []string {
	var text strings.Builder
	return s.appendKeysIn(&text, 0, dst, args, step)
}

// appendKeysIn is appendKeys, but puts the keys' text into the spare capacity of text. If that is too small, it begins
// a new text, with room for at least minBytes.
func (s *Server) appendKeysIn(text *strings.Builder, minBytes int, dst []string, args [][]byte, step int) []string {
	size := 0
	for i := 0; i < len(args); i += step {
		size += len(args[i])
	}
	if text.Cap()-text.Len() < size {
		text.Reset() // the earlier keys keep their memory
		text.Grow(max(size, minBytes))
	}
	for i := 0; i < len(args); i += step {
		key := args[i]
		if !isPlain(key) {
			key = storedKey(key, s.cfg.Limits.KeyBytes)
		}
		from := text.Len()
		text.Write(key)
		dst = append(dst, text.String()[from:])
	}
	return dst
}
