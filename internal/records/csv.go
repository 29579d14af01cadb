package records

import (
	"bytes"
	"cmp"
)

// encoding/csv is not used, because it converts CR LF in a quoted cell to LF and does not limit the
// size of cells or rows.

const (
	// separators are tried in this order when looking for a header.
	separators = ",;\t"
	// needQuotes are the characters because of which a cell is quoted.
	needQuotes = separators + "\"\r\n"
	// maxTitles limits the rows above the header.
	maxTitles = 20
	// nullCell is how PostgreSQL and MySQL write null.
	nullCell = `\N`
)

// table reads a file with a row of cells for each pair.
type table struct {
	t         *text
	separator byte
	line      int // on which the row begins
	buf       []byte
	ends      []int  // ends of the row's cells in buf
	nulls     []bool // whether each cell stands for null

	verbatim   bool // the current cell is quoted or has an escaped backslash, so it is not null
	quotedCell int  // index of the row's first quoted cell; -1 if there is none

	layout
	columns  int             // the number of cells in the header
	firstRow int             // the number of cells that the first row sets for all others; 0 before it
	header   map[string]bool // the folded column names
	titles   []string        // the header's cells that are not blank
	named    []bool          // whether each column has a name, up to the last that does
	above    tally           // see checkTotals
	unnamed  bool            // a warning has mentioned a column without a name
	padded   bool            // a name in the header is surrounded by blanks
	spaced   bool            // a blank after a separator belongs to it, as in the header
}

// encodedColumn is the name of a column or field that holds base64.
const encodedColumn = "value_base64"

// next reads a row; it returns false at the end.
func (c *table) next() (bool, error) {
	c.t.begin()
	c.buf = c.buf[:0]
	c.ends = c.ends[:0]
	c.nulls = c.nulls[:0]
	c.line = c.t.line
	c.quotedCell = -1
	if len(c.t.rest()) == 0 {
		return false, c.t.failure()
	}
	for last := false; !last; {
		var err error
		if last, err = c.cell(); err != nil {
			return false, err
		}
		c.ends = append(c.ends, len(c.buf))
		c.nulls = append(c.nulls, !c.verbatim && string(c.at(len(c.ends)-1)) == nullCell)
		if len(c.buf) > 2*MaxText || len(c.ends) > MaxText/16 {
			return false, c.t.errorAt(c.line, "a row of more than %d MiB, or with millions of cells", 2*MaxText>>20)
		}
	}
	return true, nil
}

// at returns a cell of the row. Cells missing at the end of the row are empty.
func (c *table) at(i int) []byte {
	switch {
	case i >= len(c.ends):
		return nil
	case i == 0:
		return c.buf[:c.ends[0]]
	default:
		return c.buf[c.ends[i-1]:c.ends[i]]
	}
}

// isNull reports whether a cell of the row stands for null.
func (c *table) isNull(i int) bool { return i < len(c.nulls) && c.nulls[i] }

// filled counts the row's cells that are not blank.
func (c *table) filled() int {
	n := 0
	for i := range c.ends {
		if len(bytes.TrimSpace(c.at(i))) > 0 {
			n++
		}
	}
	return n
}

// cell appends a cell to buf and consumes its separator. A quotation mark is special
// only at the beginning of a cell.
func (c *table) cell() (last bool, err error) {
	if c.spaced && len(c.ends) > 0 && c.t.peek() == ' ' {
		c.t.use(1)
	}
	begins := len(c.buf)
	quoting := c.asked.Quotes == "" || c.asked.Quotes == CSVQuotes
	quoted := quoting && c.t.peek() == '"'
	c.verbatim = quoted
	if quoted {
		if err := c.quoted(); err != nil {
			return false, err
		}
	}

	stops := string(c.separator) + "\r\n"
	if c.asked.Quotes == BackslashQuotes {
		stops += `\`
	}
	for {
		rest := c.t.rest()
		if len(rest) == 0 {
			if err := c.t.failure(); err != nil {
				return false, err
			}
			c.t.unterminated = true
			return true, c.t.check(c.t.line, c.buf[begins:])
		}
		i := bytes.IndexAny(rest, stops)
		n := i
		if i < 0 {
			n = len(rest)
		}
		if quoted && n > 0 {
			return false, c.t.errorf(`got %q after the '"' that ends a cell; a '"' in a cell is written ""%s`,
				rest[0], c.orLiteral())
		}
		c.buf = append(c.buf, rest[:n]...)
		ends := i >= 0 && rest[i] != '\\'
		if len(c.buf)-begins > MaxText || ends {
			if err := c.t.check(c.t.line, c.buf[begins:]); err != nil {
				return false, err
			}
		}
		c.t.use(n)
		if i < 0 {
			continue
		}
		if !ends {
			if err := c.unescape(); err != nil {
				return false, err
			}
			continue
		}

		cell := c.buf[begins:]
		if quoting && !quoted && len(cell) > 0 && cell[0] == ' ' && bytes.HasPrefix(bytes.TrimLeft(cell, " "), []byte(`"`)) {
			return false, c.t.errorf(`a blank before the '"' that begins a cell: remove it%s`, c.orLiteral())
		}
		end := c.t.peek()
		c.t.use(1)
		if end == '\r' && c.t.peek() == '\n' {
			c.t.use(1)
		}
		return end != c.separator, nil
	}
}

// quoted reads a quoted cell, which may contain any character.
func (c *table) quoted() error {
	begins, line := len(c.buf), c.t.line
	if c.quotedCell < 0 {
		c.quotedCell = len(c.ends)
	}
	c.t.use(1)
	for {
		rest := c.t.rest()
		if len(rest) == 0 {
			return c.t.errorAt(line, `a cell that begins with '"' is not closed, so the file may be truncated%s`, c.orLiteral())
		}
		n := bytes.IndexByte(rest, '"')
		if n < 0 {
			n = len(rest)
		}
		c.buf = append(c.buf, rest[:n]...)
		if len(c.buf)-begins > MaxText {
			return c.t.check(line, c.buf[begins:])
		}
		c.t.use(n)
		if n == len(rest) {
			continue
		}
		c.t.use(1)
		if c.t.peek() != '"' {
			return nil
		}
		c.buf = append(c.buf, '"')
		c.t.use(1)
	}
}

// width counts the row's cells without trailing blank ones.
func (c *table) width() int {
	n := len(c.ends)
	for n > 0 && len(bytes.TrimSpace(c.at(n-1))) == 0 {
		n--
	}
	return n
}

// cells returns the row's cells that are not blank, trimmed.
func (c *table) cells() (cells []string) {
	for i := range c.ends {
		if cell := bytes.TrimSpace(c.at(i)); len(cell) > 0 {
			cells = append(cells, string(cell))
		}
	}
	return cells
}

// record converts the row to a pair.
func (c *table) record() (r Record, err error) {
	for _, check := range []func() error{c.checkHeaderAgain, c.checkQuotes, c.checkBackslashes, c.checkShape, c.checkUnnamed} {
		if err := check(); err != nil {
			return r, err
		}
	}

	r.Key, r.Line = string(c.at(c.key)), c.line
	if why := suspectKey(r.Key); why != "" {
		if err := c.asked.Refuse(SuspectCells, "%s", why); err != nil {
			return r, err
		}
	}

	switch {
	case c.value < 0:
		r.Value, err = c.object(r.Key)
	case c.isNull(c.value):
		err = c.asked.skip("the value of %q is %s, which stands for null", r.Key, nullCell)
	default:
		r.Value = bytes.Clone(c.at(c.value))
		err = c.checkValue(r.Key, column{c.value, cmp.Or(c.asked.ValueColumn, "value")})
	}
	if err != nil {
		return r, err
	}

	if err := c.checkTotals(r.Key); err != nil {
		return r, err
	}
	err = c.finish(&r, func(i int) []byte {
		if c.isNull(i) {
			return nil
		}
		return c.at(i)
	})
	return r, err
}

// object returns a JSON object of all columns except the key.
func (c *table) object(key string) ([]byte, error) {
	o := newJSONObject()
	for _, other := range c.others {
		if err := c.checkValue(key, other); err != nil {
			return nil, err
		}
		o.name(other.name)
		if c.isNull(other.at) {
			o.WriteString("null")
		} else {
			o.string(string(c.at(other.at)))
		}
	}
	return o.end(), nil
}

// csv reads a table. The header determines the separator.
func (r *reader) csv() error {
	find := findSeparator
	if r.asked.Columns != nil {
		find = fittingSeparator
	}
	c := table{t: r.t, separator: find(r.t.ahead(readSize), r.asked), asked: r.asked}
	if c.separator == 0 {
		if r.t.broken() {
			r.t.use(len(r.t.rest()))
		}
		return r.noHeader()
	}
	if err := c.readHeader(); err != nil {
		return err
	}

	for {
		if c.encoding < 0 && r.t.peek() == byteOrderMark[0] && bytes.HasPrefix(r.t.ahead(len(byteOrderMark)), []byte(byteOrderMark)) {
			r.t.use(len(byteOrderMark)) // another file begins here, whose header must be recognised
		}
		ok, err := c.next()
		if err != nil || !ok {
			return err
		}
		if c.filled() == 0 {
			continue
		}

		record, err := c.record()
		if err != nil {
			err = r.asked.omit(r.t.errorAt(c.line, "%w", err))
		} else {
			err = r.give(record, false)
		}
		if err != nil {
			return err
		}
	}
}
