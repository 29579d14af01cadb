package httpapi

import (
	"bytes"
	"encoding/hex"
	"unicode"
	"unicode/utf8"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/kv"
)

// Preview describes a pair without its whole value. It has no field that set-many accepts as a value, so a truncated
// value cannot be written back by mistake.
type Preview struct {
	Key        string         `json:"key"`
	Size       int            `json:"size" doc:"The size of the value in bytes."`
	TTL        float64        `json:"ttl,omitempty" doc:"The remaining seconds until the pair expires, if it does."`
	Start      *Excerpt       `json:"start,omitempty" doc:"The beginning of the value, unless it is a hash."`
	FieldCount int            `json:"field_count,omitempty" doc:"The number of fields, if the value is a hash."`
	Fields     []FieldExcerpt `json:"first_fields,omitempty" doc:"The first fields, if the value is a hash."`
}

// Excerpt is the beginning of some bytes.
type Excerpt struct {
	Text      string `json:"text,omitempty" doc:"Up to 120 bytes of text."`
	Hex       string `json:"hex,omitempty" doc:"Up to 24 bytes in hex, instead of text, if the data is binary."`
	Truncated bool   `json:"truncated,omitempty" doc:"Whether more bytes follow."`
}

// FieldExcerpt is the beginning of a hash field.
type FieldExcerpt struct {
	Name  Excerpt `json:"name"`
	Value Excerpt `json:"value"`
}

const (
	// excerptText, excerptBinary and previewFields each fill about one line.
	excerptText   = 120
	excerptBinary = 24
	previewFields = 6
	// previewKeys is how many values a request holds at once. Shards return only whole values, so these may take 32 MiB.
	previewKeys = 4
)

// preview responds with one Preview per key, in order: null if the key does not exist.
func preview(c *request) error {
	return readMany(c, coordinator.WithTTL, previewKeys, previewOf)
}

func previewOf(key string, item *kv.Item) *Preview {
	p := &Preview{Key: key, Size: len(item.Value), TTL: item.TTL.Seconds()}
	if item.Type == kv.TypeHash {
		if fields, err := kv.DecodeHash(item.Value); err == nil { // a malformed hash is shown as bytes
			p.FieldCount = len(fields)
			for _, f := range fields[:min(len(fields), previewFields)] {
				p.Fields = append(p.Fields, FieldExcerpt{excerptOf(f.Name), excerptOf(f.Value)})
			}
			return p
		}
	}
	p.Start = new(excerptOf(item.Value))
	return p
}

func excerptOf(data []byte) Excerpt {
	end := min(len(data), excerptText)
	for end < len(data) && end > excerptText-utf8.UTFMax && !utf8.RuneStart(data[end]) {
		end--
	}
	if utf8.Valid(data) && !bytes.ContainsFunc(data[:end], isBinary) {
		return Excerpt{Text: string(data[:end]), Truncated: end < len(data)}
	}
	end = min(len(data), excerptBinary)
	return Excerpt{Hex: hex.EncodeToString(data[:end]), Truncated: end < len(data)}
}

// isBinary reports whether a character suggests binary data. Small integers, for example, are valid UTF-8.
func isBinary(r rune) bool { return unicode.IsControl(r) && r != '\t' && r != '\n' && r != '\r' }
