package records

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"regexp"
	"unicode/utf8"
)

// startsJSON matches the beginning of all JSON formats. get-many prints null for a
// missing key.
var startsJSON = regexp.MustCompile(`^([{\[]|null(\s|$))`)

// consulExport matches how `consul kv export` begins. Its fields alone do not identify it: a dump of memcached has the
// same ones, but its values are not base64.
var consulExport = regexp.MustCompile(`^\[\r?\n\t\{\r?\n\t\t"key": `)

// startsConsulExport reports whether the text is laid out like the output of `consul kv export`.
func (t *text) startsConsulExport() bool {
	return t.peek() == '[' && consulExport.Match(t.ahead(len("[\r\n\t{\r\n\t\t\"key\": ")))
}

// separatorLine matches the line that tells Excel a table's separator.
var separatorLine = regexp.MustCompile(`^(?i)sep=[,;\t][\r\n]`)

// recognise distinguishes the formats that are not JSON.
func (r *reader) recognise() (Format, error) {
	head := r.t.ahead(readSize)
	table, lines := findSeparator(head, Options{}) != 0, linesFormat(head)
	if separatorLine.Match(head) {
		lines = ""
	}
	title, number := firstSection(head)
	switch {
	case r.t.broken():
		r.t.use(len(head))
		return "", r.t.failure()
	case !table && number > 0 && (lines != "" || startsWithSection(head)):
		return "", r.t.errorAt(number, "%w", errSection(title))
	case table && lines != "":
		return "", r.t.errorf("this may be a table or lines like NAME=VALUE: choose with --format %s or --format %s", CSV, lines)
	case table:
		return CSV, nil
	case lines != "":
		return lines, nil
	}
	line, number, err := firstLine(head)
	switch err := cmp.Or(err, checkFirstLines(head)); {
	case err != nil:
		return "", err
	case bytes.ContainsAny(line, separators):
		return "", r.noHeader()
	default:
		err := fmt.Errorf(`got %.40q, want JSON like {"key":"k","value":"v"}, a table with the header key,value, or lines like NAME=VALUE`, line)
		return "", r.t.errorAt(number, "%w", r.asked.advise(err, "%s", separatorAdvice(head)))
	}
}

// namedSection matches a section at the start of a file. Unlike a JSON array, it begins with a name.
var namedSection = regexp.MustCompile(`^(\s*[#;].*\n)*\s*\[\[?[A-Za-z_][-\w. "']*\]\]?[ \t]*[\r\n]`)

func startsWithSection(head []byte) bool {
	found := namedSection.Find(head)
	return found != nil && !json.Valid(found)
}

// firstSection returns the first line that begins a section, and its number; 0 if there is none. Such a file is
// refused before its first pair, which may look like that of a .env file.
func firstSection(head []byte) (title []byte, number int) {
	t := lineText(head, 1)
	var quote []byte // that ends a value of several lines
	for continued := false; ; {
		number = t.line
		line, ok, err := t.nextLine()
		if err != nil || !ok {
			return nil, 0
		}
		line = bytes.TrimSpace(line)
		switch parts := assignment.FindSubmatch(line); {
		case quote != nil:
			if closes(line, quote) {
				quote = nil
			}
		case !continued && section.Match(line):
			return line, number
		case len(parts) > 4 && isQuoted(parts[4]) && !closes(parts[4][1:], parts[4][:1]):
			quote = parts[4][:1]
		}
		continued = bytes.HasSuffix(line, []byte(`\`))
	}
}

// closes reports whether a text has a quotation mark that is not escaped.
func closes(text, quote []byte) bool {
	return bytes.Count(text, quote) > bytes.Count(text, append([]byte(`\`), quote...))
}

// linesFormat tells a .env file from a .properties file. Names with a '.' or '-' suggest the
// latter; earlier lines with "export" or quotes suggest the former. It returns "" if the first line
// that is not a comment does not start with NAME=.
func linesFormat(head []byte) (found Format) {
	t := lineText(head, 1)
	for {
		line, ok, err := t.nextLine()
		if err != nil || !ok {
			return found
		}
		line = bytes.TrimSpace(line)
		if len(line) == 0 || line[0] == '#' || line[0] == '!' {
			continue
		}
		parts := assignment.FindSubmatch(line)
		simple := len(parts) > 0 && !bytes.ContainsAny(parts[2], ".-")
		switch {
		case len(parts) > 0 && len(parts[1]) > 0, simple && isQuoted(parts[4]):
			return Env
		case simple:
			found = Env
		case property.Match(line):
			return Properties
		default:
			return found
		}
	}
}

// firstLine returns the first line that is not a comment, and its number.
func firstLine(head []byte) (line []byte, number int, err error) {
	if len(head) >= readSize { // it may end in the middle of a character
		last := len(head) - 1
		for last > 0 && !utf8.RuneStart(head[last]) {
			last--
		}
		head = head[:last]
	}
	t := lineText(head, 1)
	for ok := true; ok && (len(line) == 0 || line[0] == '#'); {
		number = t.line
		if line, ok, err = t.nextLine(); err != nil {
			return nil, 0, err
		}
		line = bytes.TrimSpace(line)
	}
	return line, number, nil
}
