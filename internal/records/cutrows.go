package records

import "fmt"

// Many programs omit the last line break, or the empty cells at the end of a row. So neither alone shows that a row was cut.

// minFullRows is how many rows must have filled a column before a row without that cell counts as cut.
const minFullRows = 20

// checkEnd looks for signs that the row was cut short.
func (c *table) checkEnd() error {
	cells, want := len(c.ends), len(c.named)
	exported, short := c.encoding >= 0, cells < want // CSVWriter omits nothing
	noPair := len(c.at(c.key)) == 0 || cells == 1
	switch {
	case !c.t.unterminated && short && !noPair && c.above.rows >= minFullRows && !c.above.columns[want-1].gap:
		return c.asked.Refuse(Truncated, "the row may be truncated: it has %d of %d cells, and all rows above it fill the last one", cells, want)
	case !c.t.unterminated || !exported && !short:
		return nil
	case short && (exported || noPair): // no flag could make a pair of the row
		return fmt.Errorf("the file is truncated: its last row has %d of %d cells", cells, want)
	}
	return c.asked.Refuse(Truncated, "the file may be truncated: it ends in column %d of %d, without a line break", cells, c.columns)
}
