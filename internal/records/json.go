package records

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"unicode/utf16"
	"unicode/utf8"
)

// encoding/json/jsontext also streams and refuses invalid UTF-8, but is not used, for three reasons (Go 1.27):
//
//   - It has no size limit, and buffers a whole token or run of white space. MaxText applies to decoded text, so a
//     reader in front of it could only enforce MaxRecord. An endless string then allocates 256 MiB instead of 53.
//   - Most of its syntax errors differ only in their text, which may change. Our hints would need a second scanner.
//   - It scans strings byte by byte, and takes 1.7 times as long for values of 1 KiB, and almost 4 times for 64 KiB.
//     It is faster for small pairs, escapes and nested values.

// maxDepth limits the nesting of arrays and objects.
const maxDepth = 1000

// space skips white space and returns the next byte without consuming it; 0 at the end.
func (t *text) space() byte {
	for {
		rest := t.rest()
		if len(rest) == 0 {
			return 0
		}
		if rest[0] > ' ' {
			return rest[0]
		}
		n := len(rest) - len(bytes.TrimLeft(rest, " \t\r\n"))
		if n == 0 {
			return rest[0]
		}
		t.use(n)
	}
}

// expect skips white space and consumes the byte want, or fails.
func (t *text) expect(want byte, where string) error {
	if got := t.space(); got != want {
		return t.unexpected(got, "%q %s", want, where)
	}
	t.at++
	return nil
}

// unexpected returns the error about a byte that is not valid JSON at this place.
func (t *text) unexpected(got byte, want string, args ...any) error {
	if len(t.rest()) == 0 {
		return t.errorf("unexpected end of input, want "+want, args...)
	}

	char := rune(got)
	if rest := t.rest(); rest[0] == got {
		char, _ = utf8.DecodeRune(rest) // such as a curly quote
	}
	return t.errorf("got %q, want "+want, append([]any{char}, args...)...)
}

// quoted reads a string and appends it to dst, decoded or, if raw, as written.
func (t *text) quoted(dst []byte, raw bool) ([]byte, error) {
	begins := len(dst)
	if err := t.expect('"', "before a name or text"); err != nil {
		return nil, err
	}
	if raw {
		dst = append(dst, '"')
	}
	for {
		rest := t.rest()
		n := plainBytes(rest)
		dst = append(dst, rest[:n]...)
		t.at += n
		if len(dst)-begins > MaxText {
			return nil, t.check(t.line, dst[begins:])
		}
		if n == len(rest) && n > 0 {
			continue
		}
		switch c := t.peek(); c {
		case '"':
			t.at++
			if raw {
				dst = append(dst, '"')
			}
			return dst, t.check(t.line, dst[begins:])
		case '\\':
			var err error
			read := dst[begins:]
			if dst, err = t.escape(dst, raw); err != nil {
				return nil, cmp.Or(t.check(t.line, read), err) // some encodings have a backslash as second byte
			}
		default:
			return nil, t.unexpected(c, `the '"' that ends the text (a line break in it is written \n)`)
		}
	}
}

// plainBytes returns the number of bytes before the first quote, backslash or control character.
func plainBytes(b []byte) (n int) {
	const each = 0x0101010101010101
	for ; n+8 <= len(b); n += 8 { // eight at a time: a byte that is too small for a subtraction borrows its top bit
		v := binary.LittleEndian.Uint64(b[n:])
		if ((v-' '*each)|((v^'"'*each)-each)|((v^'\\'*each)-each))&^v&(0x80*each) != 0 {
			break
		}
	}
	for n < len(b) && b[n] != '"' && b[n] != '\\' && b[n] >= ' ' {
		n++
	}
	return n
}

// escapes maps the letter after a backslash to the character it stands for.
var escapes = map[byte]byte{'"': '"', '\\': '\\', '/': '/', 'b': '\b', 'f': '\f', 'n': '\n', 'r': '\r', 't': '\t'}

// escape reads an escape sequence.
func (t *text) escape(dst []byte, raw bool) ([]byte, error) {
	seen := t.ahead(2)
	if len(seen) > 1 && seen[1] != 'u' {
		c, ok := escapes[seen[1]]
		if !ok {
			return nil, t.errorf(`got \%c in text, which JSON does not have; a backslash is written \\`, seen[1])
		}
		if raw {
			dst = append(dst, '\\', seen[1])
		} else {
			dst = append(dst, c)
		}
		t.at += 2
		return dst, nil
	}
	n, r := 6, unit(t.ahead(6))
	if utf16.IsSurrogate(r) {
		n, r = 12, utf16.DecodeRune(r, unit(t.ahead(12)[6:]))
	}
	if r < 0 || r == utf8.RuneError && n == 12 {
		seen = t.buf[t.at:min(t.at+n, len(t.buf))]
		if len(seen) < n {
			t.at = len(t.buf) // the input ends here or could not be read
		}
		return nil, t.errorf(`got %q, want \u with the four hexadecimal digits of a character, or two of these for one above \uffff`, seen)
	}
	if raw {
		dst = append(dst, t.buf[t.at:t.at+n]...)
	} else {
		dst = utf8.AppendRune(dst, r)
	}
	t.at += n
	return dst, nil
}

// unit decodes \uXXXX; it returns -1 for anything else.
func unit(b []byte) rune {
	var two [2]byte
	if len(b) < 6 || b[0] != '\\' || b[1] != 'u' {
		return -1
	}
	if _, err := hex.Decode(two[:], b[2:6]); err != nil {
		return -1
	}
	return rune(two[0])<<8 | rune(two[1])
}

// compact reads any value and appends its text, without white space, to dst.
func (t *text) compact(dst []byte, depth int) ([]byte, error) {
	if depth > maxDepth {
		return nil, t.errorf("arrays and objects more than %d deep", maxDepth)
	}
	if len(dst) > MaxText {
		return nil, t.check(t.line, dst)
	}
	switch c := t.space(); c {
	case '"':
		return t.quoted(dst, true)
	case '[':
		dst = append(dst, c)
		err := t.elements(func(i int) (err error) {
			if i > 0 {
				dst = append(dst, ',')
			}
			dst, err = t.compact(dst, depth+1)
			return err
		})
		return append(dst, ']'), err
	case '{':
		dst = append(dst, c)
		err := t.members(func(i int) (err error) {
			if i > 0 {
				dst = append(dst, ',')
			}
			if dst, err = t.quoted(dst, true); err != nil {
				return err
			}
			if err = t.expect(':', "after a name"); err != nil {
				return err
			}
			dst, err = t.compact(append(dst, ':'), depth+1)
			return err
		})
		return append(dst, '}'), err
	default:
		return t.literal(dst)
	}
}

// literal reads a number, true, false or null as it is written.
func (t *text) literal(dst []byte) ([]byte, error) {
	begins := len(dst)
	for c := t.peek(); c == '-' || c == '+' || c == '.' || c >= '0' && c <= '9' || c|0x20 >= 'a' && c|0x20 <= 'z'; c = t.peek() {
		dst = append(dst, c)
		t.at++
		if len(dst)-begins > 1000 {
			break
		}
	}
	if found := dst[begins:]; len(found) == 0 {
		return nil, t.unexpected(t.peek(), "a value: text in quotes, a number, true, false, an array or an object")
	} else if !json.Valid(found) {
		return nil, t.errorf("got %.40s, want a value: text in quotes, a number, true, false, an array or an object", found)
	}
	return dst, nil
}

// elements reads an array; each must read element i.
func (t *text) elements(each func(i int) error) error { return t.list('[', ']', each) }

// members reads an object; each must read name and value i.
func (t *text) members(each func(i int) error) error { return t.list('{', '}', each) }

func (t *text) list(opens, closes byte, each func(i int) error) error {
	if err := t.expect(opens, "first"); err != nil {
		return err
	}
	begins := t.line
	if t.space() == closes {
		t.at++
		return nil
	}
	for i := 0; ; i++ {
		if err := each(i); err != nil {
			return err
		}
		switch c := t.space(); c {
		case ',':
			t.at++
			if t.space() == closes {
				return t.errorf("a ',' before %q: remove it", closes)
			}
		case closes:
			t.at++
			return nil
		default:
			if t.line > begins {
				return t.unexpected(c, "',' or %q after a value in what begins with %q on line %d", closes, opens, begins)
			}
			return t.unexpected(c, "',' or %q after a value", closes)
		}
	}
}
