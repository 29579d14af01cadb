package records

import (
	"bytes"
	"math"
	"regexp"
	"strconv"
)

// A label such as "total" can be an ordinary key, so a row counts as totals only if it also differs from the rows above.

// totalsLabel matches the label of a row that sums up others.
var totalsLabel = regexp.MustCompile(`(?i)^((grand |sub-?)?totals?|sum|summe|gesamt|totale|totaal):?$`)

// tally describes the rows of a table so far.
type tally struct {
	rows     int
	wordKeys bool      // some key does not begin with a digit
	sums     []float64 // of each column; NaN if it has text
	gaps     []bool    // whether each column has an empty cell
}

// checkTotals refuses a row of totals, and adds other rows to the tally.
func (c *table) checkTotals(key string) error {
	if c.encoding >= 0 || c.asked.Accepts(Totals) { // an export has only pairs
		return nil
	}
	t := &c.above
	if t.rows == 0 {
		t.sums, t.gaps = make([]float64, len(c.named)), make([]bool, len(c.named))
	} else if len(key) <= len("grand totals:") && totalsLabel.MatchString(key) && c.standsOut() {
		return c.asked.Refuse(Totals, "the row %q looks like the totals of a spreadsheet, not like a pair: remove it", key)
	}
	t.rows++
	t.wordKeys = t.wordKeys || key[0] < '0' || key[0] > '9'
	for i := range t.sums {
		if cell := c.at(i); len(cell) == 0 {
			t.gaps[i] = true
		} else if i != c.key && !math.IsNaN(t.sums[i]) {
			t.sums[i] += amount(cell)
		}
	}
	return nil
}

// standsOut reports whether the row is the first without a numeric key, has the sum of a column, or ends the table with
// the first gap in a column.
func (c *table) standsOut() bool {
	const rounding = 0.005 // a spreadsheet often saves two decimals
	t, firstGap := &c.above, false
	for i, sum := range t.sums {
		cell := c.at(i)
		if t.rows > 1 && sum != 0 && math.Abs(amount(cell)-sum) <= rounding+math.Abs(sum)*1e-9 {
			return true
		}
		firstGap = firstGap || len(cell) == 0 && !t.gaps[i]
	}
	return !t.wordKeys || firstGap && c.asked.chosen() && len(bytes.Trim(c.t.ahead(readSize), separators+" \r\n")) == 0
}

// amount returns the number in a cell, which may have a currency symbol, a decimal comma or separators of thousands.
// It returns NaN for other text.
func amount(cell []byte) float64 {
	if n, err := strconv.ParseFloat(string(cell), 64); err == nil {
		return n
	}
	cell = bytes.Trim(cell, " $€£")
	comma := bytes.LastIndexByte(cell, ',')
	point := bytes.LastIndexByte(cell, '.')
	if comma > point && (point >= 0 || len(cell)-comma != len(",000")) {
		cell = bytes.ReplaceAll(bytes.ReplaceAll(cell, []byte("."), nil), []byte(","), []byte("."))
	}
	n, err := strconv.ParseFloat(string(bytes.ReplaceAll(cell, []byte(","), nil)), 64)
	if err != nil {
		return math.NaN()
	}
	return n
}
