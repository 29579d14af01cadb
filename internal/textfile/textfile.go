// Package textfile decodes the small text files that people save, such as configurations, certificates and keys.
package textfile

import (
	"bytes"
	"os"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// Read reads a file and decodes it.
func Read(path string) ([]byte, error) {
	saved, err := os.ReadFile(path)
	return Decode(saved), err
}

// Decode returns a file's contents as UTF-8 without a byte order mark, with lines that end in LF or CRLF. They may be
// in UTF-16 if they have a byte order mark, as on Windows.
func Decode(saved []byte) []byte {
	text, _, _ := transform.Bytes(unicode.BOMOverride(transform.Nop), saved) // it replaces invalid characters, and so never fails
	for i, b := range text {
		if b == '\r' && !bytes.HasPrefix(text[i+1:], []byte("\n")) { // valid TOML has no such CR, even in strings
			text[i] = '\n'
		}
	}
	return text
}
