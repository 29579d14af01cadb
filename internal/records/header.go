package records

import (
	"bytes"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// ParseSeparator parses the character between the cells of a table.
func ParseSeparator(text string) (byte, error) {
	if text == `\t` {
		return '\t', nil
	}
	if len(text) != 1 || !strings.Contains(separators+" |:^~\x01\x1f", text) {
		return 0, fmt.Errorf(`%q, want \t, a space, or one of , ; | : ^ ~`, text)
	}
	return text[0], nil
}

// separators returns the characters that may separate the cells.
func (o *Options) separators() []byte {
	if o.Separator != 0 {
		return []byte{o.Separator}
	}
	return []byte(separators)
}

// position returns what a column without a name is called.
func position(i int) string { return "#" + strconv.Itoa(i+1) }

// name returns the name that the row gives a column. For a blank cell, it is the position if the caller has chosen
// that, and otherwise "". Other columns have no position, or the first row of a table without a header would be lost.
func (c *table) name(i int) string {
	name := strings.TrimSpace(string(c.at(i)))
	if name == "" && c.asked.Needs(position(i)) {
		return position(i)
	}
	return name
}

// nextHeader reads a row that may be the header.
func (c *table) nextHeader() (bool, error) {
	ok, err := c.next()
	if c.asked.RowNames {
		c.ends = slices.Insert(c.ends, 0, 0)
	}
	return ok, err
}

// names returns the row's folded names if it is a header, with names for the columns of
// keys and values; otherwise nil.
func (c *table) names() map[string]bool {
	names := make(map[string]bool)
	for i := range c.ends {
		if name := c.name(i); name != "" {
			names[folded(name)] = true
		}
	}
	value := names[folded(c.asked.ValueColumn)]
	switch {
	case !c.asked.chosen():
		value = names["value"] || names[encodedColumn]
	case c.asked.ValueColumn == "":
		value = len(names) > 1
	}
	if !value || !names[folded(c.asked.keyColumn())] {
		return nil
	}
	return names
}

// checkHeaderAgain refuses a repeated header, as between two concatenated files.
func (c *table) checkHeaderAgain() error {
	keyCell := c.at(c.key)
	couldBe := len(keyCell) == 0 || c.header[folded(string(keyCell))] || len(c.ends) < c.columns
	if !couldBe {
		return nil
	}
	if slices.EqualFunc(c.cells(), c.titles, strings.EqualFold) {
		return c.asked.skip("a second header, as between two concatenated files")
	}

	// The rows after such a header would be misread, so it cannot simply be left out.
	names := c.names()
	for name := range names {
		if !c.header[name] {
			return nil
		}
	}
	if names == nil {
		return nil
	}
	return c.asked.Refuse(SuspectCells, "a second header with other columns, unless it is a pair: import the two tables separately")
}

// findSeparator returns the separator that finds a header earliest in the first rows; 0 if none does.
func findSeparator(head []byte, asked Options) (found byte) {
	line, cells := 0, 0
	for _, separator := range asked.separators() {
		c := table{t: lineText(head, 1), separator: separator, asked: asked}
		for range maxTitles + 1 {
			if ok, err := c.nextHeader(); !ok || err != nil || found != 0 && c.line > line {
				break
			}

			// With row names as keys, even an undivided line would do as a header.
			wider := asked.RowNames && len(c.ends) > cells
			if (found == 0 || c.line < line || wider) && c.names() != nil {
				found, line, cells = separator, c.line, len(c.ends)
			}
		}
	}
	return found
}

// fittingSeparator returns the separator that divides the first row into the columns that the caller has named; 0 if
// none or several do.
func fittingSeparator(head []byte, asked Options) (found byte) {
	for _, separator := range asked.separators() {
		c := table{t: lineText(bytes.TrimLeft(head, "\r\n"), 1), separator: separator, asked: asked}
		ok, err := c.next()
		fits := ok && err == nil && len(c.ends) == len(asked.Columns)
		switch {
		case !fits && asked.Separator == 0:
		case found != 0:
			return 0
		default:
			found = separator
		}
	}
	return found
}

// skipTitles reads up to the header. Rows above it are skipped if they have one cell, like a title. If the caller named
// columns, they may have more, but rows of data can end up there too, as when the lines of a file are sorted.
func (c *table) skipTitles() (found bool, err error) {
	widest, widestLine := 0, 0 // among the rows since the last empty one
	for {
		if ok, err := c.nextHeader(); !ok || err != nil {
			return false, err
		}
		c.header = c.names()
		if c.header != nil {
			break
		}
		switch filled := c.filled(); {
		case filled == 0:
			widest = 0
		case filled == 1:
		case !c.asked.chosen() && !c.asked.Accepts(Skipped):
			return false, c.t.errorAt(c.line, "%w", c.asked.skip("a row with several cells above the header with key and value"))
		default:
			c.asked.warnf("line %d: ignoring a row above the header", c.line)
			if filled > widest {
				widest, widestLine = filled, c.line
			}
		}
	}
	if widest >= c.filled() {
		if err := c.asked.Refuse(Skipped, "a full row above the header in line %d would be left out", c.line); err != nil {
			return false, c.t.errorAt(widestLine, "%w", err)
		}
	}
	return true, nil
}

// assumeHeader makes the row a header with the names that the caller has given.
func (c *table) assumeHeader() (found bool, err error) {
	c.line, c.quotedCell = c.t.line, -1
	for _, name := range c.asked.Columns {
		c.buf = append(c.buf, strings.TrimSpace(name)...)
		c.ends = append(c.ends, len(c.buf))
	}

	c.header = c.names()
	if c.header == nil {
		return false, fmt.Errorf("--columns: %w", c.asked.missingColumn(c.asked.Columns))
	}
	return true, nil
}

// readHeader reads the header, and the titles above it.
func (c *table) readHeader() error {
	find := c.skipTitles
	if c.asked.Columns != nil {
		find = c.assumeHeader
	}
	if found, err := find(); !found {
		return err
	}

	c.spaced = len(c.ends) > 1
	var columns []column
	for i := range c.ends {
		cell := string(c.at(i))
		c.spaced = c.spaced && (i == 0 || strings.HasPrefix(cell, " "))
		c.padded = c.padded || strings.TrimSpace(cell) != cell
		if name := c.name(i); name != "" {
			columns = append(columns, column{i, name})
		}
	}
	c.named = make([]bool, columns[len(columns)-1].at+1)
	for _, found := range columns {
		c.named[found.at] = true
	}

	var err error
	if c.layout, err = newLayout(c.asked, columns); err != nil {
		return c.t.errorAt(c.line, "%w", err)
	}
	c.columns, c.titles = len(c.ends), c.cells()
	if c.encoding >= 0 && c.asked.Quotes != "" && c.asked.Quotes != CSVQuotes {
		return c.t.errorAt(c.line, "'manykv export' wrote this file, so import it without --quotes")
	}
	if c.encoding >= 0 || c.quotedCell >= 0 { // the file's writer is known to quote
		c.asked.Quotes = CSVQuotes
	}
	return nil
}
