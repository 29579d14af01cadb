package records

import (
	"bytes"
	"errors"
	"fmt"
	"regexp"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/manykv/manykv/kv"
)

// propertyBlanks separate names from values. Both may also be preceded by them.
const propertyBlanks = " \t\f"

// property matches a line that is unlikely in a file of another format: a name, which may contain
// escapes, and '='.
var property = regexp.MustCompile(`^(?:[^\s\\=:,;"'{}\[\]<>]|\[\d+\]|\\.)+\s*=`)

// likeEnv matches, after a name, what .env and .properties files interpret differently: quotes,
// comments and trailing blanks.
var likeEnv = withBlanks("^\\s*[=:]\\s*[\"'`]|\\s#|\\s$")

// section matches the header of a section in an INI or TOML file, which Java would read as a name.
var section = regexp.MustCompile(`^\[[^=:]*\]\s*(#.*)?$`)

func errSection(line []byte) error {
	return fmt.Errorf("got %.40q, which looks like a section of an INI file or a TOML table: convert the file to JSON, or to lines like NAME=VALUE", line)
}

// properties reads a Java .properties file. If its format was detected, it rejects values that
// would have another meaning in a .env file.
func (r *reader) properties(detected bool) error {
	for {
		r.t.begin()
		line, number, err := r.propertyLine()
		if err != nil || line == nil {
			return err
		}
		name, rest := cutProperty(line)
		value := bytes.TrimLeft(rest, propertyBlanks)
		separated := len(value) > 0 && (value[0] == '=' || value[0] == ':')
		if separated {
			value = bytes.TrimLeft(value[1:], propertyBlanks)
		}
		switch {
		case section.Match(line):
			return r.t.errorAt(number, "%w", errSection(line))
		case len(name) == 0:
			return r.t.errorAt(number, "a value without a name")
		case detected && !separated:
			return r.t.errorAt(number, "got %.40q, want NAME=VALUE; with --format %s a blank is a separator, too", line, Properties)
		case detected && len(value) > 0 && likeEnv.Match(rest):
			return r.t.errorAt(number, "%s: a .properties file and a .env file differ in quotes, blanks at the end and '#' after a blank: choose with --format %s or --format %s", name, Properties, Env)
		}
		var pair kv.Pair
		key, err := unescapeProperty(name)
		if err == nil {
			pair.Key = string(key)
			pair.Value, err = r.propertyValue(pair.Key, value)
		}
		if err != nil {
			return r.t.errorAt(number, "%.40s: %w", name, err)
		}
		if err := r.give(Record{Pair: pair, Line: number}, false); err != nil {
			return err
		}
	}
}

// propertyValue returns the value that a text represents.
func (r *reader) propertyValue(name string, text []byte) ([]byte, error) {
	value, err := unescapeProperty(text)
	if err == nil {
		value, err = r.references.expand(value, "${")
	}
	if err == nil {
		err = r.references.remember(name, value)
	}
	return value, err
}

// propertyLine returns the next line that is not a comment, joined with those that
// continue it, and its number; nil at the end.
func (r *reader) propertyLine() (line []byte, number int, err error) {
	for {
		at := r.t.line
		next, ok, err := r.t.nextLine()
		if err == nil && !ok && line != nil {
			if err := r.asked.Refuse(Truncated, "the file may be truncated: a backslash continues its last line"); err != nil {
				return nil, number, r.t.errorAt(number, "%w", err)
			}
		}
		if err != nil || !ok {
			return line, number, err
		}
		next = bytes.TrimLeft(next, propertyBlanks)
		if line == nil {
			if len(next) == 0 || next[0] == '#' || next[0] == '!' {
				continue
			}
			line, number = []byte{}, at
		}
		if bytes.ContainsFunc(next, func(r rune) bool { return r < ' ' && r != '\t' && r != '\f' }) {
			return nil, at, r.t.errorAt(at, "a control character in %.40q", next)
		}
		continued := (len(next)-len(bytes.TrimRight(next, `\`)))%2 == 1
		if continued {
			next = next[:len(next)-1]
		}
		line = append(line, next...)
		if len(line) > MaxText {
			return nil, at, r.t.errorAt(number, "%w", errLongValue)
		}
		if !continued {
			return line, number, nil
		}
	}
}

// cutProperty splits a line after its name, which is returned as written.
func cutProperty(line []byte) (name, rest []byte) {
	for i := 0; i < len(line); i++ {
		switch line[i] {
		case '\\':
			i++
		case '=', ':', ' ', '\t', '\f':
			return line[:i], line[i:]
		}
	}
	return line, nil
}

// propertyEscapes maps the letter after a backslash to the character it stands for.
var propertyEscapes = map[byte]byte{'n': '\n', 'r': '\r', 't': '\t', 'f': '\f'}

// unescapeProperty decodes a name or value. Java ignores the backslash in unknown escapes. Before a
// letter or digit this function reports it as an error, because it probably is one, as in C:\data.
func unescapeProperty(text []byte) ([]byte, error) {
	var plain []byte
	for {
		i := bytes.IndexByte(text, '\\')
		if i < 0 || i+1 == len(text) {
			return append(plain, text...), nil
		}
		plain = append(plain, text[:i]...)
		text = text[i:]
		c, known := propertyEscapes[text[1]]
		switch {
		case known:
			plain = append(plain, c)
		case text[1] == 'u':
			r, n := unit(text), 6
			if utf16.IsSurrogate(r) {
				r, n = utf16.DecodeRune(r, unit(text[6:])), 12
			}
			if r < 0 || r == utf8.RuneError && n == 12 {
				return nil, fmt.Errorf(`got %.12q, want \u with the four hexadecimal digits of a character, or two of these for one above \uffff`, text)
			}
			plain = utf8.AppendRune(plain, r)
			text = text[n:]
			continue
		case text[1]|0x20 >= 'a' && text[1]|0x20 <= 'z' || text[1] >= '0' && text[1] <= '9':
			return nil, errUnknownEscape
		default:
			plain = append(plain, text[1])
		}
		text = text[2:]
	}
}

var errUnknownEscape = errors.New(`a backslash that has no meaning: a literal one is written \\`)
