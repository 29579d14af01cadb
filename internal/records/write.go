package records

import (
	"bufio"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"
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

// writeSize is the size of a writer's buffer.
const writeSize = 64 << 10

// JSONWriter writes pairs as lines of JSON.
type JSONWriter struct {
	to    *bufio.Writer
	lines *json.Encoder
}

// NewJSONWriter returns a writer that needs a final Flush.
func NewJSONWriter(to io.Writer) *JSONWriter {
	w := &JSONWriter{to: bufio.NewWriterSize(to, writeSize)}
	w.lines = json.NewEncoder(w.to)
	w.lines.SetEscapeHTML(false)
	return w
}

// Write writes a pair that expires at a time; the zero time means never.
func (w *JSONWriter) Write(key string, item *kv.Item, expiry time.Time) error {
	line := Encode(key, item)
	line.Expires = expiry
	return w.lines.Encode(line)
}

// Flush writes the buffered pairs.
func (w *JSONWriter) Flush() error { return w.to.Flush() }

// CSVWriter writes pairs as rows that Pairs reads without loss and in which a spreadsheet finds no formula.
// encoding/csv is not used, because it leaves the other separators unquoted, and spreadsheets may split at them too.
type CSVWriter struct {
	to        *bufio.Writer
	separator string
}

// NewCSVWriter returns a writer that needs a final Flush. Without a header, it continues an earlier table.
func NewCSVWriter(to io.Writer, separator string, header bool) *CSVWriter {
	w := &CSVWriter{bufio.NewWriterSize(to, writeSize), separator}
	if header {
		_ = w.row(slices.Clone(exportHeader)...) // cannot fail: it fits into the buffer
	}
	return w
}

// Write writes a pair that expires at a time; the zero time means never.
func (w *CSVWriter) Write(key string, item *kv.Item, expiry time.Time) error {
	keyCell, value, encoding, err := csvCells(key, item)
	if err != nil {
		return fmt.Errorf("key %q: %w", key, err)
	}
	expires := ""
	if !expiry.IsZero() {
		expires = expiry.Format(time.RFC3339Nano)
	}
	return w.row(keyCell, value, expires, encoding)
}

func (w *CSVWriter) row(cells ...string) error {
	for i, cell := range cells {
		if strings.ContainsAny(cell, needQuotes) {
			cells[i] = `"` + strings.ReplaceAll(cell, `"`, `""`) + `"`
		}
	}
	_, err := w.to.WriteString(strings.Join(cells, w.separator) + "\n")
	return err
}

// Flush writes the buffered pairs.
func (w *CSVWriter) Flush() error { return w.to.Flush() }
