package records

import (
	"encoding/base64"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/manykv/manykv/kv"
)

// EncodingColumn is the column in which an exported table says how to decode a row. It is empty for plain text.
const EncodingColumn = "manykv_encoding"

// The words in EncodingColumn.
const (
	asHash    = "hash"     // the value is a JSON object with the fields of a hash
	asBase64  = "base64"   // the value, or each name and value of a hash, is in base64
	asJSON    = "json"     // the value cell is a JSON string
	asJSONKey = "json-key" // the key cell is a JSON string
)

// exportHeader names the columns of an exported table.
var exportHeader = []string{"key", "value", expiresField, EncodingColumn}

// ValueText returns a value as UTF-8 text for a table, and the words for EncodingColumn.
func ValueText(item *kv.Item) (text, encoding string, err error) {
	if item.Type == kv.TypeString && utf8.Valid(item.Value) {
		return string(item.Value), "", nil
	}
	if item.Type == kv.TypeString {
		return base64.StdEncoding.EncodeToString(item.Value), asBase64, nil
	}
	var c Content
	switch {
	case !c.setHash(item.Value):
		return "", "", fmt.Errorf("%w: a malformed hash", kv.ErrInvalid)
	case c.Fields != nil:
		return string(c.Fields), asHash, nil
	default:
		return string(c.FieldsBase64), asHash + " " + asBase64, nil
	}
}

// negative matches a value that is harmless although it begins like a formula.
var negative = regexp.MustCompile(`^-\d+(\.\d+)?([eE][-+]?\d+)?$`)

// isFormula reports whether a spreadsheet could find a formula in a cell. One that expects another separator ignores
// the quotes around the cell, so the text after each separator and line break counts too.
func isFormula(cell string) bool {
	begins := true
	for _, r := range cell {
		switch {
		case r == ';' || r == '\t' || r == '\r' || r == '\n':
			begins = true
		case !begins:
		case strings.ContainsRune("=+-@＝＋－＠", r):
			return true
		default:
			begins = r == '"' || unicode.IsSpace(r)
		}
	}
	return false
}

// inert returns JSON in which a spreadsheet finds no formula. JSON begins with '"' or '{' and has no raw tabs or
// line breaks, which leaves the ';' in its strings.
func inert(json string) string {
	if !isFormula("{" + json) {
		return json
	}
	return strings.ReplaceAll(json, ";", `\u003b`)
}

// csvCells returns the cells of a pair for CSV. What a spreadsheet could run, or an import would take for a mistake,
// becomes a JSON string.
func csvCells(key string, item *kv.Item) (keyCell, value, encoding string, err error) {
	if value, encoding, err = ValueText(item); err != nil {
		return "", "", "", err
	}
	if item.Type == kv.TypeHash {
		value = inert(value)
		if len(value) > MaxText {
			fields, _ := kv.DecodeHash(item.Value) // ValueText has checked it
			value, encoding = string(objectOf(fields, base64.StdEncoding.EncodeToString)), asHash+" "+asBase64
		}
	} else if isFormula(value) && !negative.MatchString(value) || value == nullCell || suspectValue([]byte(value)) != "" {
		value = inert(QuotedKey(value))
		if len(value) > MaxText { // escapes take more room than base64
			value, encoding = QuotedKey(base64.StdEncoding.EncodeToString(item.Value)), asBase64
		}
		encoding += " " + asJSON
	}
	if key == "" || key == nullCell || isFormula(key) || suspectKey(key) != "" || slices.Contains(exportHeader, folded(key)) {
		key, encoding = inert(QuotedKey(key)), encoding+" "+asJSONKey
	}
	return key, value, strings.TrimSpace(encoding), nil
}

// decode replaces the text of a row's cells with the pair that they encode.
func (r *Record) decode(encoding string) (err error) {
	isHash, isBase64 := false, false
	for word := range strings.FieldsSeq(encoding) {
		switch word {
		case asHash:
			isHash = true
		case asBase64:
			isBase64 = true
		case asJSON:
			r.Value, err = jsonCell(r.Value, '"')
		case asJSONKey:
			var key []byte
			if key, err = jsonCell([]byte(r.Key), '"'); err == nil {
				r.Key = string(key)
			}
		default:
			err = fmt.Errorf("%q has %.40q, want nothing or the words %s, %s, %s and %s", EncodingColumn, word, asHash, asBase64, asJSON, asJSONKey)
		}
		if err != nil {
			return err
		}
	}
	f := field{name: "value", line: r.Line, kind: '"', text: r.Value}
	switch {
	case isHash:
		f.kind = '{'
		if f.text, err = jsonCell(r.Value, f.kind); err != nil {
			return err
		}
		fields, err := f.hash(isBase64)
		r.Value, r.Type = kv.AppendHash(nil, fields), kv.TypeHash
		return err
	case isBase64:
		r.Value, err = f.base64()
	}
	return err
}

// jsonCell parses a cell that must be a single JSON value of a kind, and returns its text as in a field.
func jsonCell(cell []byte, kind byte) ([]byte, error) {
	var f field
	t := lineText(cell, 1)
	if err := t.value(&f); err != nil || f.kind != kind || t.space() != 0 || len(t.rest()) > 0 {
		return nil, fmt.Errorf("got %.40q, want JSON that begins with %q, as %q says", cell, kind, EncodingColumn)
	}
	return f.text, nil
}
