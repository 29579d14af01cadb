package records

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/manykv/manykv/kv"
)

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
		if strings.ContainsAny(cell, separators+"\"\r\n") {
			cells[i] = `"` + strings.ReplaceAll(cell, `"`, `""`) + `"`
		}
	}
	_, err := w.to.WriteString(strings.Join(cells, w.separator) + "\n")
	return err
}

// Flush writes the buffered pairs.
func (w *CSVWriter) Flush() error { return w.to.Flush() }
