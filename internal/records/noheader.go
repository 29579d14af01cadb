package records

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode"
)

// This file explains why a table lacks the wanted columns. What it guesses only chooses the advice.

// maxListed limits the columns listed in an error.
const maxListed = 30

// nameList formats names for an error.
func nameList(names []string) string {
	odd := func(r rune) bool { return r == ',' || !unicode.IsPrint(r) }
	var shown []string
	for _, name := range names[:min(len(names), maxListed)] {
		name = fmt.Sprintf("%.40s", name)
		if strings.ContainsFunc(name, odd) {
			name = fmt.Sprintf("%q", name)
		}
		shown = append(shown, name)
	}
	if more := len(names) - len(shown); more > 0 {
		shown = append(shown, fmt.Sprintf("and %d more", more))
	}
	return strings.Join(shown, ", ")
}

// candidate is a row that may be a table's header.
type candidate struct {
	names        []string // without blank cells
	line         int
	cells        int
	unnamedFirst bool // its first cell is blank, as pandas writes it
	rowNames     bool // the next row has one more cell, as R writes it
}

// isNameless reports whether a cell is unlikely to be the name of a column.
func isNameless(cell string) bool { return !strings.ContainsFunc(cell, unicode.IsLetter) }

// likelyHeader returns the widest of the first rows. It assumes the separator that gives the most rows of equal length.
func likelyHeader(head []byte, asked *Options) (best candidate) {
	bestRows, bestCells := 0, 0 // for the best separator: rows of the same length, and the cells in each
	for _, separator := range asked.separators() {
		c := table{t: lineText(head, 1), separator: separator}
		alike, cells, widest := 0, 0, 1
		var found candidate
		for row := range maxTitles + 1 {
			if ok, err := c.next(); !ok || err != nil {
				break
			}
			if row == 1 && found.names != nil && len(c.ends) == cells+1 && slices.ContainsFunc(c.cells(), isNameless) {
				found.rowNames = true
				cells, widest = len(c.ends), len(c.ends)
			}

			if cells == 0 && len(c.ends) > 1 {
				cells = len(c.ends)
			}
			if len(c.ends) == cells {
				alike++
			}
			if width := c.width(); width > widest {
				widest = width
				found = candidate{names: c.cells(), line: c.line, cells: len(c.ends), unnamedFirst: len(c.at(0)) == 0}
			}
		}

		if found.names != nil && (alike > bestRows || alike == bestRows && cells > bestCells) {
			best, bestRows, bestCells = found, alike, cells
		}
	}
	return best
}

// checkFirstLines returns an error if a line that could be the header is not UTF-8, which hides the header.
func checkFirstLines(head []byte) error {
	lines := lineText(head[:bytes.LastIndexAny(head, "\r\n")+1], 1) // the head may end within a character
	for range maxTitles + 1 {
		if _, _, err := lines.nextLine(); err != nil {
			return err
		}
	}
	return nil
}

// noHeader returns the error about a table without the wanted columns.
func (r *reader) noHeader() error {
	head := r.t.ahead(readSize)
	if err := checkFirstLines(head); err != nil {
		return err
	}

	o := &r.asked
	found := likelyHeader(head, o)
	switch {
	case o.Columns != nil:
		return r.t.errorf(`want exactly one of ',', ';' and a tab to divide the row into %d cells: check --columns, or choose as in --separator '\t'`, len(o.Columns))
	case found.names == nil && o.chosen():
		return r.t.errorf("no table with the column %q and another one; %s", o.keyColumn(), separatorAdvice(head))
	case found.names == nil:
		err := errors.New("a table without a header: want a first row like key,value (values alone, as redis-cli --csv mget prints them, have no keys)")
		return r.t.errorf("%w", o.advise(err, "%s", separatorAdvice(head)))
	}

	err := o.missingColumn(found.names)
	if !o.chosen() && slices.ContainsFunc(found.names, isNameless) {
		err = fmt.Errorf("a table without a header, or with the %w", err)
	}
	switch {
	case found.rowNames && o.mayHaveRowNames():
		err = o.advise(err, rowNamesAdvice)
	case found.unnamedFirst || o.RowNames:
		err = o.advise(err, "for the first column, which has no name, use --key-column '%s'", position(0))
	case found.cells == 2 && !o.chosen():
		err = o.advise(err, "if there is no header, use --columns key,value")
	default:
		err = o.advise(err, "if there is no header, give all %d names with --columns NAME,NAME,...", found.cells)
	}
	return r.t.errorAt(found.line, "%w", err)
}

// separatorAdvice names the flag for a table whose first line has none of the usual separators.
func separatorAdvice(head []byte) string {
	separator := "CHARACTER; if it has one column, use --key-column NAME --value-column NAME"
	switch line, _, _ := firstLine(head); { // the caller has checked the encoding
	case bytes.ContainsRune(line, '|'):
		separator = "'|'"
	case bytes.Contains(line, []byte(`" "`)):
		separator = "' '"
	}
	return "if a table has a separator other than ',', ';' or a tab, use --separator " + separator
}
