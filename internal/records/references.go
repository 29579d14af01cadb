package records

import (
	"bytes"
	"errors"
	"fmt"
	"regexp"
	"strings"
)

// References says how to read ${NAME} in the values of .env and .properties files. Some programs
// replace it with the value of NAME and others do not, so the zero value rejects it.
type References string

// How to read references.
const (
	KeepReferences   References = "keep"   // as written
	ExpandReferences References = "expand" // replace with the value of NAME from an earlier line
)

// ParseReferences parses one of these words.
func ParseReferences(word string) (References, error) {
	r := References(strings.ToLower(word))
	if r != KeepReferences && r != ExpandReferences {
		return "", fmt.Errorf("%q, want %s or %s", word, KeepReferences, ExpandReferences)
	}
	return r, nil
}

// reference matches a reference at the beginning of a text.
var reference = regexp.MustCompile(`^\$\{([^${}:\s]+)\}`)

var errReference = errors.New("some programs expand '$': choose with --references expand or --references keep")

// maxRemembered limits the memory for values to which references may refer.
const maxRemembered = MaxRecord

// expander reads the references in values.
type expander struct {
	asked  References
	values map[string][]byte // values of earlier lines; only if references are expanded
	bytes  int               // approximate size of values
}

// dollar returns what the '$' at the start of a text stands for, and the text after it.
func (e *expander) dollar(text []byte) (value, rest []byte, err error) {
	if e.asked == KeepReferences {
		return text[:1], text[1:], nil
	}
	if e.asked == "" {
		return nil, nil, errReference
	}
	found := reference.FindSubmatch(text)
	if found == nil {
		return nil, nil, fmt.Errorf("cannot expand %.40q: want ${NAME} with a name from an earlier line; --references keep takes all as written", text)
	}
	value, ok := e.values[string(found[1])]
	if !ok {
		return nil, nil, fmt.Errorf("cannot expand %.40s: no earlier line has this name; --references keep takes all as written", found[0])
	}
	return value, text[len(found[0]):], nil
}

// expand returns a text with each reference, which starts with marker, replaced by its value.
func (e *expander) expand(text []byte, marker string) ([]byte, error) {
	var whole []byte
	for {
		i := bytes.Index(text, []byte(marker))
		if i < 0 {
			return append(whole, text...), nil
		}
		value, rest, err := e.dollar(text[i:])
		if err != nil {
			return nil, err
		}
		whole = append(append(whole, text[:i]...), value...)
		text = rest
		if len(whole) > MaxText {
			return nil, errLongValue
		}
	}
}

// remember stores a value for references on later lines.
func (e *expander) remember(name string, value []byte) error {
	if e.asked != ExpandReferences {
		return nil
	}
	const entry = 100 // bytes in the map
	e.bytes += len(name) + len(value) + entry
	if e.bytes > maxRemembered {
		return fmt.Errorf("references can be expanded in files of at most %d MiB", maxRemembered>>20)
	}
	if e.values == nil {
		e.values = make(map[string][]byte)
	}
	e.values[name] = bytes.Clone(value) // a copy, because the value may share its memory with a long line
	return nil
}
