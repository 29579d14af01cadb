package records

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"regexp"
	"strings"

	"github.com/manykv/manykv/kv"
)

// KeyLine formats a key as a line for Keys: unchanged or, if that would be ambiguous or span
// several lines, as a JSON string.
func KeyLine(key string) string {
	if strings.HasPrefix(key, `"`) || oddLine(key) != nil {
		return QuotedKey(key)
	}
	return key
}

// QuotedKey formats a key as a JSON string.
func QuotedKey(key string) string {
	var b strings.Builder
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	_ = e.Encode(key) // cannot fail: a string is written to memory
	return strings.TrimSuffix(b.String(), "\n")
}

const byteOrderMark = "\ufeff"

// oddLine returns an error if a line cannot be used as a key unchanged.
func oddLine(line string) error {
	why := ""
	switch {
	case strings.TrimSpace(line) == "":
		why = "a blank line"
	case strings.ContainsFunc(line, func(r rune) bool { return r < ' ' }):
		why = "a tab or another control character"
	case strings.HasPrefix(line, byteOrderMark):
		why = "a byte order mark"
	case line == "null":
		why = "null, which get-many prints for a missing key,"
	case line == "[", line == "{", (line[0] == '[' || line[0] == '{') && json.Valid([]byte(line)):
		why = "JSON that is not a pair"
	case isDamagedJSON(line):
		why = "a malformed or misplaced line of JSON"
	default:
		return nil
	}
	return fmt.Errorf("%s in place of a key; if it is part of the key, write that as a JSON string: %.60s", why, QuotedKey(line))
}

// startsPair matches the beginning of a pair, also as the first element of an array, and as Python prints it.
var startsPair = regexp.MustCompile(`(?i)^\[?\s*\{\s*["'](` + strings.Join(pairFields, "|") + `)["']\s*:`)

// isDamagedJSON reports whether a line begins like a pair, or is an array or object with text that was cut off. Keys with
// hash tags, such as {"id":1}name, are neither.
func isDamagedJSON(line string) bool {
	line = strings.TrimSpace(line)
	if !strings.HasPrefix(line, "{") && !strings.HasPrefix(line, "[") || !strings.ContainsAny(line, `"'`) {
		return false
	}
	return startsPair.MatchString(line) || errors.Is(json.NewDecoder(strings.NewReader(line)).Decode(new(json.RawMessage)), io.ErrUnexpectedEOF)
}

// Keys reads a list of keys, one per line. A key is text, a JSON string, or a pair as printed by
// get-many, whose value is ignored; in the last case, all lines must be pairs or null. Blank lines
// are skipped. If o names a format, the input is read as pairs in that format, and Keys returns
// their keys. It stops at the first error.
func Keys(r io.Reader, o Options) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		o.Accept = []Sign{Totals, Lossy} // they concern the values
		if o.Format != "" {
			o.keysOnly, o.References = true, KeepReferences
			for record, err := range Pairs(r, o) {
				if !yield(record.Key, err) {
					return
				}
			}
			return
		}
		if err := readKeys(r, o, yield); err != nil {
			yield("", err)
		}
	}
}

// readKeys yields the keys of a list until the caller stops, or returns the first error.
func readKeys(r io.Reader, asked Options, yield func(string, error) bool) error {
	t, err := open(r)
	if err != nil {
		return err
	}
	defer t.close()
	begun, pairs := false, false // whether a key was found, and whether the lines are pairs
	null := 0                    // the line of the last null; 0 if there is none
	for {
		t.begin()
		number := t.line
		line, ok, err := t.nextLine()
		if err != nil || !ok {
			return err
		}
		line = bytes.TrimPrefix(line, []byte(byteOrderMark))
		trimmed := bytes.TrimSpace(line)
		if len(trimmed) == 0 {
			continue
		}
		if string(trimmed) == "null" && (pairs || !begun) {
			null = number
			continue
		}
		var pair kv.Pair
		if pairs || !begun && trimmed[0] == '{' {
			if pair, err = pairIn(line, number, asked); err != nil && pairs {
				return err
			}
			pairs = err == nil
		}
		if !pairs {
			if null > 0 {
				return t.errorAt(null, "%w", oddLine("null"))
			}
			if pair.Key, err = parseKey(line); err != nil {
				return t.errorAt(number, "%w", err)
			}
		}
		begun = true
		if !yield(pair.Key, nil) {
			return nil
		}
	}
}

// parseKey parses the output of KeyLine.
func parseKey(line []byte) (string, error) {
	if line[0] != '"' {
		return string(line), oddLine(string(line))
	}
	t := lineText(line, 1)
	key, err := t.quoted(nil, false)
	why := errors.Unwrap(err) // without the line number, which the caller adds
	if err == nil && t.space() != 0 {
		why = errors.New("unexpected text after it")
	}
	if why != nil {
		return "", fmt.Errorf("a line that begins with '\"' must be one JSON string: %w", why)
	}
	return string(key), nil
}

// pairIn parses a line that must be a pair.
func pairIn(line []byte, number int, asked Options) (pair kv.Pair, err error) {
	t := lineText(line, number)
	r := jsonReader{reader: &reader{format: NDJSON, t: t, asked: asked, yield: func(found Record, _ error) bool {
		pair = found.Pair
		return true
	}}}
	if err := r.entry(true); err != nil {
		return kv.Pair{}, err
	}
	if t.space() != 0 {
		return kv.Pair{}, t.errorf("unexpected text after the pair, want one per line")
	}
	return pair, nil
}
