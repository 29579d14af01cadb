package records

import (
	"bytes"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// shortened matches a long number in the abbreviated form of spreadsheets.
var shortened = regexp.MustCompile(`^\d([.,]\d+)?E\+\d+$`)

// failed lists what spreadsheets write instead of a value.
var failed = []string{"#N/A", "#REF!", "#NAME?", "#VALUE!", "#DIV/0!", "#NUM!", "#NULL!"}

// isControl reports whether a character has no place in a table.
func isControl(r rune) bool { return r < ' ' && r != '\t' && r != '\n' && r != '\r' }

// suspectKey says why a cell is probably not the key that its author intended; "" if nothing suggests that.
func suspectKey(key string) string {
	switch {
	case strings.TrimSpace(key) != key:
		return fmt.Sprintf("blanks around the key %.64q", key)
	case strings.ContainsFunc(key, isControl):
		return fmt.Sprintf("a control character in the key %.64q", key)
	case shortened.MatchString(key):
		return fmt.Sprintf("the key %s looks like a long number that a spreadsheet has shortened: format the column as text", key)
	case slices.Contains(failed, key):
		return "the key " + key + standsForFailure
	}
	return ""
}

const standsForFailure = " stands for a missing value or a formula that failed"

// suspectValue is like suspectKey, for a cell of a value.
func suspectValue(cell []byte) string {
	switch {
	case bytes.ContainsFunc(cell, isControl):
		return "a control character"
	case slices.ContainsFunc(failed, func(text string) bool { return text == string(cell) }):
		return string(cell) + standsForFailure
	}
	return ""
}

// checkValue refuses a cell of a key's value that probably does not contain what its author intended.
func (c *table) checkValue(key string, of column) error {
	cell := c.at(of.at)
	if why := suspectValue(cell); why != "" {
		return c.asked.Refuse(SuspectCells, "key %q, column %q: %s", key, of.name, why)
	}
	if c.padded && len(bytes.TrimSpace(cell)) != len(cell) {
		return c.asked.Refuse(SuspectCells, "blanks around the value of %q, and around a name in the header, may only align the table", key)
	}
	return nil
}
