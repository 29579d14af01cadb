package terminal

import (
	"strconv"
	"strings"
	"unicode"
)

// PlainName quotes a name if a terminal could obey it, or a reader could mistake it for another cell.
func PlainName(name string) string {
	if name == "-" || strings.ContainsFunc(name, func(r rune) bool { return r == ' ' || r == '"' || r == unicode.ReplacementChar || !unicode.IsPrint(r) }) {
		return strconv.Quote(name)
	}
	return name
}
