package records

import (
	"bytes"
	"math"
	"regexp"
	"strconv"
	"unicode"
	"unicode/utf8"
)

// A label such as "total" can be an ordinary key, so a row counts as totals only if it also differs from the rows above.

// totalsLabel matches the label of a row that sums up others, in the words of common spreadsheets and their pivot tables.
var totalsLabel = regexp.MustCompile(`(?i)^((grand |sub-? ?|sum |overall )?totals?|total (général|general|geral)|totale( complessivo)?|totalt|` +
	`(eind)?totaal|sum|suma|summa|somme|(gesamt|zwischen)?summe|gesamt|(gesamt)?ergebnis|razem|toplam|(общий )?итог|итого|всего|` +
	`合计|总计|合計|総計|總計|합계)( \(.*\))? ?:?$`)

const (
	// maxLabel is the size of the longest cell that is matched against totalsLabel.
	maxLabel = 32
	// maxTexts is how many cells like "n/a" a column of numbers may have. After that, its cells are not parsed.
	maxTexts = 100
)

// tally describes the rows of a table so far.
type tally struct {
	rows       int
	wordKeys   bool // some key does not begin with a digit
	numberKeys bool // some key does
	keySum     float64
	columns    []columnTally
}

// columnTally describes the cells of a column so far.
type columnTally struct {
	sum   float64 // like a spreadsheet's, it ignores text
	texts int
	gap   bool // some cell is empty
}

// checkTotals refuses a row of totals, and adds other rows to the tally.
func (c *table) checkTotals(key string) error {
	if c.encoding >= 0 { // an export has only pairs
		return nil
	}
	t := &c.above
	if t.rows == 0 {
		t.columns = make([]columnTally, len(c.named))
	}

	// A name such as Suma can be beside a sum by chance. So an ordinary key outweighs a label in another column, whereas
	// a count or a sum of the keys does not. The IDs 1, 2 and 3 are no such sum.
	hasSum, firstGap := c.addToTally()
	isNumber := key[0] >= '0' && key[0] <= '9'
	number := 0.0
	if isNumber {
		number = amount([]byte(key))
	}
	isAggregate := isNumber && (!t.numberKeys || t.rows > 2 && number == t.keySum)

	label := ""
	switch {
	case hasSum && isAggregate:
		label = c.label()
	case t.rows > 0 && (hasSum || !t.wordKeys || firstGap && c.asked.chosen() && c.isLastRow()) && isTotalsLabel(key):
		label = key
	}

	t.rows++
	t.keySum += number
	t.wordKeys, t.numberKeys = t.wordKeys || !isNumber, t.numberKeys || isNumber
	if label == "" {
		return nil
	}
	return c.asked.Refuse(Totals, "the row %q looks like the totals of a spreadsheet, not like a pair: remove it", label)
}

// addToTally adds the row's cells, and reports whether one has the sum of its column, or is its first empty one.
func (c *table) addToTally() (hasSum, firstGap bool) {
	const rounding = 0.005 // a spreadsheet often saves two decimals
	for i := range c.above.columns {
		col, cell := &c.above.columns[i], c.at(i)
		if len(cell) == 0 {
			firstGap, col.gap = firstGap || !col.gap, true
		}
		if len(cell) == 0 || i == c.key || col.texts > maxTexts {
			continue
		}
		n := amount(cell)
		if math.IsNaN(n) {
			col.texts++
			continue
		}
		hasSum = hasSum || c.above.rows > 1 && col.sum != 0 && math.Abs(n-col.sum) <= rounding+math.Abs(col.sum)*1e-9
		col.sum += n
	}
	return hasSum, firstGap
}

// label returns the row's first cell that is a label of totals, or "". It is often in another column than the keys.
func (c *table) label() string {
	for _, cell := range c.cells() {
		if isTotalsLabel(cell) {
			return cell
		}
	}
	return ""
}

func isTotalsLabel(cell string) bool {
	first, _ := utf8.DecodeRuneInString(cell)
	return unicode.IsLetter(first) && len(cell) <= maxLabel && totalsLabel.MatchString(cell)
}

func (c *table) isLastRow() bool {
	return len(bytes.Trim(c.t.ahead(readSize), separators+" \r\n")) == 0
}

// amount returns the number in a cell, which may have a currency symbol, a decimal comma or separators of thousands.
// It returns NaN for other text.
func amount(cell []byte) float64 {
	if n, err := strconv.ParseFloat(string(cell), 64); err == nil {
		return n
	}
	cell = bytes.Map(func(r rune) rune {
		if unicode.IsSpace(r) || unicode.Is(unicode.Sc, r) || r == '\'' || r == '’' {
			return -1
		}
		return r
	}, cell)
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
