package records

import (
	"encoding/base64"
	"encoding/json"
	"time"
	"unicode/utf8"

	"github.com/manykv/manykv/kv"
)

// Line is a pair as a line of JSON.
type Line struct {
	Key *string `json:"key"`
	Content
	// Expires is when the pair expires, in UTC; the zero time means never.
	Expires time.Time `json:"expires,omitzero"`
}

// Content is a value in JSON. If it is not UTF-8, it is encoded as base64, because JSON has no binary strings.
type Content struct {
	Value        *string         `json:"value,omitempty"`
	Base64       *string         `json:"value_base64,omitempty" doc:"The value in base64, instead of value, if it is not UTF-8."`
	Type         string          `json:"type,omitempty" enum:"hash" doc:"Only for a hash."`
	Fields       json.RawMessage `json:"fields,omitempty" doc:"The fields of a hash, instead of value."`
	FieldsBase64 json.RawMessage `json:"fields_base64,omitempty" doc:"Instead of fields, with all names and values in base64."`
}

// Encode returns a key and its value as export and get-many write them.
func Encode(key string, item *kv.Item) Line {
	line := Line{Key: &key}
	if item.Type == kv.TypeHash && line.setHash(item.Value) {
		return line
	}
	if utf8.Valid(item.Value) {
		line.Value = new(string(item.Value))
	} else {
		line.Base64 = new(base64.StdEncoding.EncodeToString(item.Value))
	}
	return line
}
