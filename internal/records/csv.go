package records

import (
	"bytes"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/manykv/manykv/kv"
)

// encoding/csv is not used, because it converts CR LF in a quoted cell to LF and does not limit the
// size of cells or rows.

const (
	// separators are tried in this order when looking for a header.
	separators = ",;\t"
	// maxTitles limits the rows above the header.
	maxTitles = 20
)

// table reads a file with a row of cells for each pair.
type table struct {
	t         *text
	separator byte
	line      int // on which the row begins
	buf       []byte
	ends      []int // ends of the row's cells in buf

	asked      Options
	header     map[string]bool // the folded column names
	key, value int             // indexes of the columns; value is -1 if the value consists of other columns
	others     []column        // the columns of a value that is an object
	expires    int             // index of the column with the expiry; -1 if there is none
	expiresAs  string          // its name
	named      int             // below this index, columns that were not requested are ignored
	encoded    bool            // the values are base64
	padded     bool            // a name in the header is surrounded by blanks
	spaced     bool            // a blank after a separator belongs to it, as in the header
}

// encodedColumn is the name of a column or field that holds base64.
const encodedColumn = "value_base64"

// next reads a row; it returns false at the end.
func (c *table) next() (bool, error) {
	c.t.begin()
	c.buf, c.ends, c.line = c.buf[:0], c.ends[:0], c.t.line
	if len(c.t.rest()) == 0 {
		return false, c.t.failure()
	}
	for last := false; !last; {
		var err error
		if last, err = c.cell(); err != nil {
			return false, err
		}
		if c.ends = append(c.ends, len(c.buf)); len(c.buf) > 2*maxText || len(c.ends) > maxText/16 {
			return false, c.t.errorAt(c.line, "a row of more than %d MiB, or with millions of cells", 2*maxText>>20)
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
	quoted := c.t.peek() == '"'
	if quoted {
		if err := c.quoted(); err != nil {
			return false, err
		}
	}
	stops := string(c.separator) + "\r\n"
	for {
		rest := c.t.rest()
		if len(rest) == 0 {
			if err := c.t.failure(); err != nil {
				return false, err
			}
			return true, c.t.check(c.t.line, c.buf[begins:])
		}
		i := bytes.IndexAny(rest, stops)
		n := i
		if i < 0 {
			n = len(rest)
		}
		if quoted && n > 0 {
			return false, c.t.errorf(`got %q after the '"' that ends a cell; a '"' in a cell is written ""`, rest[0])
		}
		c.buf = append(c.buf, rest[:n]...)
		if len(c.buf)-begins > maxText || i >= 0 {
			if err := c.t.check(c.t.line, c.buf[begins:]); err != nil {
				return false, err
			}
		}
		c.t.use(n)
		if i < 0 {
			continue
		}
		if cell := c.buf[begins:]; !quoted && len(cell) > 0 && cell[0] == ' ' && bytes.HasPrefix(bytes.TrimLeft(cell, " "), []byte(`"`)) {
			return false, c.t.errorf(`a blank before the '"' that begins a cell: remove it`)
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
	c.t.use(1)
	for {
		rest := c.t.rest()
		if len(rest) == 0 {
			return c.t.errorAt(line, `a cell that begins with '"' is not closed`)
		}
		n := bytes.IndexByte(rest, '"')
		if n < 0 {
			n = len(rest)
		}
		c.buf = append(c.buf, rest[:n]...)
		if len(c.buf)-begins > maxText {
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

// pair converts the row to a pair.
func (c *table) pair() (key string, value []byte, err error) {
	for i := range c.ends {
		if cell := c.at(i); i >= c.named && i != c.key && i != c.value && i != c.expires && len(cell) > 0 {
			return "", nil, fmt.Errorf("%.40q in a column without a name; a cell that contains %q must be quoted", cell, c.separator)
		}
	}
	if key = string(c.at(c.key)); key == "" {
		return "", nil, errors.New("a value without a key")
	}
	if len(c.ends) == 1 && c.value != 0 {
		return "", nil, fmt.Errorf("no cell for the value of %q", key)
	}
	if c.value < 0 {
		value, err = c.object(key)
		return key, value, err
	}
	value = bytes.Clone(c.at(c.value))
	if err := c.suspect(key, value); err != nil {
		return "", nil, err
	}
	if c.encoded {
		f := field{name: encodedColumn, kind: '"', text: value}
		value, err = f.base64()
	}
	return key, value, err
}

// object returns a JSON object of all columns except the key.
func (c *table) object(key string) ([]byte, error) {
	if err := c.suspect(key, nil); err != nil {
		return nil, err
	}
	o := newJSONObject()
	for _, other := range c.others {
		cell := c.at(other.at)
		if err := c.checkBlanks(key, cell); err != nil {
			return nil, err
		}
		o.name(other.name)
		o.string(string(cell))
	}
	return o.end(), nil
}

// checkBlanks rejects blanks that may be part of the value or of the table's layout.
func (c *table) checkBlanks(key string, value []byte) error {
	if !c.padded || len(bytes.TrimSpace(value)) == len(value) {
		return nil
	}
	return fmt.Errorf("blanks around the value of %q, and around a name in the header: remove those of the header if these belong to the value", key)
}

// shortened matches a long number in the abbreviated form of spreadsheets.
var shortened = regexp.MustCompile(`^\d([.,]\d+)?E\+\d+$`)

// failed lists the contents of cells whose value is missing.
var failed = []string{`\N`, "#N/A", "#REF!", "#NAME?", "#VALUE!", "#DIV/0!", "#NUM!", "#NULL!"}

// suspect returns an error if a cell probably does not contain what its author intended.
func (c *table) suspect(key string, value []byte) error {
	odd := func(r rune) bool { return r < ' ' && r != '\t' && r != '\n' && r != '\r' }
	switch {
	case strings.TrimSpace(key) != key:
		return fmt.Errorf("blanks around the key %q: remove them, or write the pair as JSON", key)
	case strings.ContainsFunc(key, odd), bytes.ContainsFunc(value, odd):
		return fmt.Errorf("a control character in the key %q or its value: remove it, or write the pair as JSON", key)
	case shortened.MatchString(key):
		return fmt.Errorf("the key %s looks like a long number that a spreadsheet has shortened: format the column as text, or write the pair as JSON", key)
	case slices.Contains(failed, key), slices.Contains(failed, string(value)):
		return fmt.Errorf("the cells %q and %q: one stands for a missing value or a formula that failed; remove the row, or write the pair as JSON", key, value)
	}
	return c.checkBlanks(key, value)
}

// csv reads a table. The header determines the separator.
func (r *reader) csv() error {
	c := table{t: r.t, separator: findSeparator(r.t.ahead(readSize), r.asked), asked: r.asked}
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
		ok, err := c.next()
		if err != nil || !ok {
			return err
		}
		if c.filled() == 0 {
			continue
		}
		if c.isHeaderAgain() {
			return r.t.errorAt(c.line, "a second header, as between two concatenated files: remove it; if it is a pair, write that as JSON")
		}
		key, value, err := c.pair()
		if err != nil {
			return r.t.errorAt(c.line, "%w", err)
		}
		expiry, err := c.expiry()
		if err != nil {
			return r.t.errorAt(c.line, "key %q: %w", key, err)
		}
		if err := r.give(Record{Pair: kv.Pair{Key: key, Value: value}, Expiry: expiry, Line: c.line}, false); err != nil {
			return err
		}
	}
}
