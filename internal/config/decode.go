package config

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/pelletier/go-toml/v2"
)

// Decode is toml.Unmarshal for a file that people edit. Its errors name the file and the line.
func Decode(path string, text []byte, into any) error {
	err := toml.Unmarshal(text, into)
	if wrong, ok := errors.AsType[*toml.DecodeError](err); ok {
		row, column := wrong.Position()
		line := bytes.Split(text, []byte("\n"))[row-1]
		message := strings.TrimPrefix(wrong.Error(), "toml: ")
		return fmt.Errorf("%s, line %d: %s", path, row, nameCharacter(message, line[min(column-1, len(line)):]))
	}
	if err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	return nil
}

// nameCharacter makes a message name the character at the start of rest, if it is not ASCII. Such a character may be
// invisible, like a no-break space, and the library names only its first byte, or nothing.
func nameCharacter(message string, rest []byte) string {
	rest = bytes.TrimPrefix(rest, []byte(`\`)) // an invalid escape is reported at its backslash
	r, size := utf8.DecodeRune(rest)
	if size <= 1 {
		return message
	}
	if firstByte := fmt.Sprintf("%#U", rest[0]); strings.Contains(message, firstByte) {
		return strings.Replace(message, firstByte, fmt.Sprintf("%#U", r), 1)
	}
	return fmt.Sprintf("%s, at %#U", message, r)
}
