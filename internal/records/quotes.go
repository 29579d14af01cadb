package records

import (
	"bytes"
	"fmt"
)

// Quotes says what a quotation mark means at the beginning of a table's cell. Spreadsheets quote
// TSV like CSV, whereas databases write it without quoting, and a file does not say which it is.
type Quotes string

// The meanings of quotation marks.
const (
	CSVQuotes     Quotes = "csv"     // they enclose a cell, which may contain separators and line breaks
	LiteralQuotes Quotes = "literal" // they are ordinary characters
)

// ParseQuotes parses the name of a meaning.
func ParseQuotes(name string) (Quotes, error) {
	if q := Quotes(name); q == CSVQuotes || q == LiteralQuotes {
		return q, nil
	}
	return "", fmt.Errorf("%q, want %s or %s", name, CSVQuotes, LiteralQuotes)
}

// orLiteral ends a message about a quotation mark that may be an ordinary character.
func (c *table) orLiteral() string {
	if c.asked.keysOnly || c.asked.Quotes != "" {
		return ""
	}
	return "; if the file does not quote its cells, use --quotes literal"
}

// checkQuotes refuses a row of TSV that has other cells without quoting and fits the header either
// way. If there are only weaker signs that the file is unquoted, it warns once.
func (c *table) checkQuotes() error {
	if c.quotedCell < 0 || c.asked.Quotes != "" {
		return nil
	}
	isTSV := c.separator == '\t'
	lines, fit := 1, false
	if bytes.IndexByte(c.buf, c.separator) >= 0 {
		lines, fit = c.unquotedRows()
	}
	cell := c.at(c.quotedCell)
	switch {
	case isTSV && fit:
		advice := "choose with --quotes csv or --quotes literal"
		if c.asked.keysOnly {
			advice = "list the keys one per line instead"
		}
		return fmt.Errorf(`the '"' before %.40q may begin a quoted cell with tabs, or be part of the text: %s`,
			cell, advice)
	case c.warnedOfLines:
	case isTSV && lines > 1, fit && lines > 2: // two lines with a comma are common in addresses
		c.warnedOfLines = true
		c.asked.warnf("line %d: quotation marks join %d lines into one row%s", c.line, lines, c.orLiteral())
	case isTSV && !c.warnedOfQuotes && len(cell) > 0 && !bytes.ContainsAny(cell, needQuotes):
		c.warnedOfQuotes = true
		c.asked.warnf("line %d: removing the quotation marks around %.40q%s", c.line, cell, c.orLiteral())
	}
	return nil
}

// unquotedRows counts the non-empty lines of the row, and reports whether each would have as many
// cells as the header if quotation marks were ordinary characters.
func (c *table) unquotedRows() (lines int, fit bool) {
	fit = true
	cells := 0
	for i := range c.ends {
		cells++
		empty := false
		for _, b := range c.at(i) {
			if b == c.separator {
				cells++
			}
			lineBreak := b == '\n' || b == '\r'
			if lineBreak && !empty {
				lines++
				fit = fit && cells == c.columns
				cells = 1
			}
			empty = lineBreak
		}
	}
	return lines + 1, fit && cells == c.columns
}
