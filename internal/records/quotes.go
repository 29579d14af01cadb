package records

import (
	"bytes"
	"fmt"
	"regexp"
)

// Quotes says what a quotation mark means at the beginning of a table's cell. Spreadsheets quote
// TSV like CSV, whereas databases write it without quoting, and a file does not say which it is.
type Quotes string

// The meanings of quotation marks.
const (
	CSVQuotes       Quotes = "csv"       // they enclose a cell, which may contain separators and line breaks
	LiteralQuotes   Quotes = "literal"   // they are ordinary characters
	BackslashQuotes Quotes = "backslash" // they are ordinary, and a backslash begins an escape, as in PostgreSQL and MySQL
)

// ParseQuotes parses the name of a meaning.
func ParseQuotes(name string) (Quotes, error) {
	if q := Quotes(name); q == CSVQuotes || q == LiteralQuotes || q == BackslashQuotes {
		return q, nil
	}
	return "", fmt.Errorf("%q, want %s, %s or %s", name, CSVQuotes, LiteralQuotes, BackslashQuotes)
}

// orLiteral ends a message about a quotation mark that may be an ordinary character.
func (c *table) orLiteral() string {
	if c.asked.keysOnly || c.asked.Quotes != "" {
		return ""
	}
	return "; if the file does not quote its cells, use --quotes literal" + c.orBackslash()
}

// orBackslash extends the advice about quotation marks if a database may have written the table.
func (c *table) orBackslash() string {
	if c.separator != '\t' {
		return ""
	}
	return ", or --quotes backslash for PostgreSQL and MySQL"
}

// cellEscapes maps the character after a backslash to the one that it stands for.
var cellEscapes = map[byte]byte{'0': 0, 'b': '\b', 'f': '\f', 'n': '\n', 'r': '\r', 't': '\t', 'v': '\v', '\\': '\\', '\n': '\n', '.': '.'}

// unescape consumes an escape, and appends the character that it stands for to buf.
func (c *table) unescape() error {
	c.t.use(1)
	next := c.t.peek()
	meant, known := cellEscapes[next]
	switch {
	case len(c.t.rest()) == 0:
		return c.t.errorf("the file is truncated: it ends with a backslash")
	case known:
		c.buf = append(c.buf, meant)
	case next == c.separator:
		c.buf = append(c.buf, next)
	case next == 'N':
		c.buf = append(c.buf, nullCell...)
	default:
		return c.t.errorf("got %q after a backslash, which PostgreSQL and MySQL do not write; use --quotes literal", next)
	}

	c.verbatim = c.verbatim || next == '\\'
	c.t.use(1)
	return nil
}

// onlyEscapes matches a cell that has backslashes, all of which a database could have written as escapes.
var onlyEscapes = regexp.MustCompile(`^[^\\]*(\\[\\nrt][^\\]*)+$`)

// checkBackslashes refuses a row of TSV whose backslashes may be escapes, unless the table is known to have them or not.
func (c *table) checkBackslashes() error {
	if c.separator != '\t' || c.asked.Quotes != "" || c.asked.keysOnly || bytes.IndexByte(c.buf, '\\') < 0 {
		return nil
	}
	for i := range c.ends {
		if cell := c.at(i); onlyEscapes.Match(cell) {
			return fmt.Errorf("a backslash in %.40q may begin an escape: use --quotes backslash for PostgreSQL and MySQL, or --quotes csv to keep it", cell)
		}
	}
	return nil
}

// checkQuotes refuses a row whose quotation marks may be part of the text, unless the table is known to have quoting or not.
func (c *table) checkQuotes() error {
	if c.quotedCell < 0 || c.asked.Quotes != "" {
		return nil
	}
	isTSV := c.separator == '\t'
	lines, fit := 1, false
	if bytes.IndexByte(c.buf, c.separator) >= 0 {
		lines, fit = c.unquotedRows()
	}
	advice := "choose with --quotes csv or --quotes literal" + c.orBackslash()
	if c.asked.keysOnly {
		advice = "list the keys one per line instead"
	}
	cell, joining := c.at(c.quotedCell), c.joiningCell()
	switch {
	case joining != nil && (isTSV || fit && !c.isQuotedText(joining)):
		return fmt.Errorf(`the '"' before %.40q joins %d lines into one row, but may be part of the text: %s`, joining, lines, advice)
	case isTSV && fit:
		return fmt.Errorf(`the '"' before %.40q may begin a quoted cell with tabs, or be part of the text: %s`, cell, advice)
	case isTSV && len(cell) > 0 && !bytes.ContainsAny(cell, needQuotes) && len(bytes.TrimSpace(cell)) == len(cell) &&
		(!c.asked.keysOnly || c.quotedCell == c.key):
		return fmt.Errorf("%.40q needs no quotation marks, so they may be part of the text: %s", cell, advice)
	}
	return nil
}

// joiningCell returns the row's first cell that has both a separator and a line break, as joined rows would, or nil.
func (c *table) joiningCell() []byte {
	for i := c.quotedCell; i < len(c.ends); i++ {
		if cell := c.at(i); bytes.IndexByte(cell, c.separator) >= 0 && bytes.ContainsAny(cell, "\r\n") {
			return cell
		}
	}
	return nil
}

// isQuotedText reports whether a cell reads like text, and not like joined rows. Addresses and sentences have a blank
// after each comma, and only a writer that quotes doubles the quotation marks in a cell.
func (c *table) isQuotedText(cell []byte) bool {
	prose := bytes.Count(cell, []byte{c.separator, ' '}) == bytes.Count(cell, []byte{c.separator})
	return prose && !c.spaced || bytes.ContainsRune(cell, '"')
}

// unquotedRows counts the non-empty lines of the row, and reports whether four in five would have as many cells as the
// header if quotation marks were ordinary characters. One odd row among many joined ones must not hide them.
func (c *table) unquotedRows() (lines int, fit bool) {
	cells, fitting := 0, 0
	endLine := func() {
		lines++
		if cells == c.columns {
			fitting++
		}
		cells = 1
	}
	for i := range c.ends {
		cells++
		empty := false
		for _, b := range c.at(i) {
			if b == c.separator {
				cells++
			}
			lineBreak := b == '\n' || b == '\r'
			if lineBreak && !empty {
				endLine()
			}
			empty = lineBreak
		}
	}
	endLine()
	return lines, fitting*5 >= lines*4
}
