package records

import (
	"bytes"
	"cmp"
	"fmt"
)

// A row that has lost or gained a separator does not show where, so its cells may be in the wrong columns. That is why
// every row must fit the header, although some programs omit the empty cells at the end.

// checkShape refuses a row that does not fit the header, or has no pair.
func (c *table) checkShape() error {
	cells, want := len(c.ends), len(c.named)
	exported, short := c.encoding >= 0, cells < want
	noKey := len(c.at(c.key)) == 0 || c.isNull(c.key)
	noValue := cells == 1 && c.value != 0

	// An export ends with a line break. Other files need not.
	if c.t.unterminated && (short || exported) {
		err := c.asked.Refuse(Truncated, "the file may be truncated: it ends in column %d of %d, without a line break", cells, c.columns)
		unusable := short && (exported || noKey || noValue)
		if err == nil && unusable {
			err = omission{fmt.Errorf("the last row has %d of %d cells", cells, want)}
		}
		if err != nil {
			return err
		}
	}

	switch {
	case c.width() > c.columns:
		return c.tooWide()
	case noKey:
		return c.asked.skip("a value without a key")
	case noValue:
		return c.asked.skip("no cell for the value of %q", c.at(c.key))
	case short:
		return c.asked.Refuse(Truncated, "the row has only %d of %d cells, which is right only if the last ones are empty", cells, want)
	}

	// Some programs end every row with a separator.
	if c.firstRow == 0 {
		c.firstRow = cells
	}
	if max(cells, c.columns) != max(c.firstRow, c.columns) {
		return c.asked.Refuse(SuspectCells, "the row has %d cells instead of %d, so a cell with %q may lack its quotes", cells, max(c.firstRow, c.columns), c.separator)
	}
	return nil
}

// tooWide returns the error for a row with more cells than the header.
func (c *table) tooWide() error {
	err := fmt.Errorf("the row has %d cells and the header has %d; a cell that contains %q must be quoted", len(c.ends), c.columns, c.separator)
	if len(c.ends) == c.columns+1 && c.firstRow == 0 && c.asked.mayHaveRowNames() {
		err = c.asked.advise(err, rowNamesAdvice)
	}
	c.firstRow = cmp.Or(c.firstRow, c.columns) // so that the next such row is refused even if its last cell is empty
	return c.asked.skip("%w", err)
}

const rowNamesAdvice = "if the header has no cell for the first column, as R writes it, use --row-names"

// mayHaveRowNames reports whether the options leave open that the header lacks its first cell.
func (o *Options) mayHaveRowNames() bool { return !o.RowNames && o.Columns == nil }

// checkUnnamed refuses a cell in a column without a name, unless it is a row number as pandas and R write it, or
// the caller named the column of the values.
func (c *table) checkUnnamed() error {
	for i := range c.width() {
		cell := c.at(i)
		if len(cell) == 0 || i < len(c.named) && c.named[i] {
			continue
		}

		isRowNumber := i == 0 && len(bytes.Trim(cell, "0123456789")) == 0
		isUnwanted := c.asked.ValueColumn != "" && i < len(c.named) // a later cell may be the rest of the value
		if !isRowNumber && !isUnwanted && !c.asked.Accepts(Skipped) {
			return c.asked.advise(fmt.Errorf("%.40q in column %d, which has no name in the header", cell, i+1),
				"if it has the keys, use --key-column '%s'; to leave the column out, use --accept %s", position(i), Skipped)
		}
		if !c.unnamed {
			c.unnamed = true
			c.asked.warnf("line %d: ignoring column %d, which has no name", c.line, i+1)
		}
	}
	return nil
}
