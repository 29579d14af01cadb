package salvage

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"

	"github.com/manykv/manykv/fsm/internal/layout"
)

// Row is the newest readable version of a row.
type Row struct {
	Key, Value []byte
	Found      bool // the version exists, and is not a deletion
	Certain    bool // no unreadable version is newer
}

// Get returns the row with a key.
func (ts *Tables) Get(ctx context.Context, key []byte) (Row, error) {
	m := ts.newMerge(only(key))
	defer m.close()
	for len(m.waiting) > 0 {
		if err := m.openNext(ctx); err != nil {
			return Row{}, err
		}
	}
	row, err := m.resolve(key)
	row.Value = bytes.Clone(row.Value)
	return row, err
}

// Scan visits the rows in a range in order, without the deleted ones. A row is valid during its visit.
func (ts *Tables) Scan(ctx context.Context, keys pebble.KeyRange, visit func(Row) error) error {
	m := ts.newMerge(keys)
	defer m.close()
	var key []byte
	for ctx.Err() == nil {
		next, err := m.nextKey(ctx)
		if err != nil || next == nil {
			return err
		}
		key = append(key[:0], next...)
		row, err := m.resolve(key)
		if err == nil && row.Found {
			err = visit(row)
		}
		if err != nil {
			return err
		}
		for _, c := range m.open {
			if err := c.skip(key); err != nil {
				return fmt.Errorf("table %s: %w", c.file, err)
			}
		}
	}
	return context.Cause(ctx)
}

// merge reads tables side by side.
type merge struct {
	*Tables
	keys    pebble.KeyRange
	waiting []table   // the tables that it has not reached, sorted by their first keys
	open    []*cursor // the tables whose bounds contain the current key, sorted by rank
}

func (ts *Tables) newMerge(keys pebble.KeyRange) *merge {
	waiting := slices.DeleteFunc(slices.Clone(ts.tables), func(t table) bool { return !overlap(t.keys, keys) })
	slices.SortFunc(waiting, func(a, b table) int { return bytes.Compare(a.keys.Start, b.keys.Start) })
	return &merge{Tables: ts, keys: keys, waiting: waiting}
}

func (m *merge) close() {
	for _, c := range m.open {
		c.close()
	}
}

// nextKey returns the smallest readable key that is left, or nil. It opens and closes tables as needed.
func (m *merge) nextKey(ctx context.Context) ([]byte, error) {
	for {
		var key []byte
		for _, c := range m.open {
			if c.key.UserKey != nil && (key == nil || bytes.Compare(c.key.UserKey, key) < 0) {
				key = c.key.UserKey
			}
		}
		if len(m.waiting) == 0 || key != nil && bytes.Compare(key, m.waiting[0].keys.Start) < 0 {
			m.closeBefore(key)
			return key, nil
		}
		m.closeBefore(m.waiting[0].keys.Start)
		if err := m.openNext(ctx); err != nil {
			return nil, err
		}
	}
}

// closeBefore closes the tables that end before a key.
func (m *merge) closeBefore(key []byte) {
	for i, c := range slices.Backward(m.open) {
		if locate(c.keys, key) < 0 {
			c.close()
			m.open = slices.Delete(m.open, i, i+1)
		}
	}
}

func (m *merge) openNext(ctx context.Context) (err error) {
	c := &cursor{table: m.waiting[0]}
	c.keys = intersect(c.keys, m.keys)
	m.waiting = m.waiting[1:]
	m.open = append(m.open, c)
	slices.SortFunc(m.open, func(a, b *cursor) int { return cmp.Compare(a.rank, b.rank) })
	if m.files[c.file].unusable {
		return nil
	}
	if c.reader, err = m.cfg.open(ctx, c.file, m.files[c.file]); err == nil {
		err = c.seek(c.keys.Start)
	}
	if err != nil {
		return fmt.Errorf("table %s: %w", c.file, err)
	}
	return nil
}

// resolve asks the open tables about the current key, from the newest to the oldest.
func (m *merge) resolve(key []byte) (Row, error) {
	row := Row{Key: key, Certain: true}
	for _, c := range m.open {
		if c.reader == nil {
			row.Certain = false
			continue
		}
		deletion := c.reader.deletionOf(key)
		if bytes.Equal(c.key.UserKey, key) {
			isSet := c.key.Kind() == pebble.InternalKeyKindSet || c.key.Kind() == pebble.InternalKeyKindSetWithDelete
			row.Value, row.Found = c.value, isSet && (deletion == nil || deletion.seq <= c.key.SeqNum())
			break
		}
		if c.gapAt(key) != nil {
			err := c.reader.lookUp(key)
			if err != nil && !errors.Is(err, errKnownDamage) {
				return Row{}, fmt.Errorf("table %s: %w", c.file, err)
			}
			row.Certain = row.Certain && err == nil
		}
		if deletion != nil {
			break
		}
	}
	return row, nil
}

// cursor reads the newest version of each key in a table, except in its gaps.
type cursor struct {
	table
	reader *reader // nil if the file is unusable
	it     sstable.Iterator
	key    pebble.InternalKey // zero at the end
	value  []byte
}

func (c *cursor) close() {
	c.closeIter()
	if c.reader != nil {
		c.reader.close()
	}
}

func (c *cursor) closeIter() {
	if c.it != nil {
		_ = c.it.Close() // it repeats the error of the last move
	}
	c.it, c.key = nil, pebble.InternalKey{}
}

// gapAt returns the gap that contains a key, or nil.
func (c *cursor) gapAt(key []byte) *pebble.KeyRange {
	gaps := c.reader.damage.gaps
	if i, found := slices.BinarySearchFunc(gaps, key, locate); found {
		return &gaps[i]
	}
	return nil
}

// seek moves to the first readable key that is at least from.
func (c *cursor) seek(from []byte) (err error) {
	c.closeIter()
	for gap := c.gapAt(from); gap != nil; gap = c.gapAt(from) {
		from = gap.End
	}
	if locate(c.keys, from) < 0 {
		return nil
	}
	if c.it, err = c.reader.newIter(); err != nil {
		return err
	}
	row := c.it.SeekGE(from, 0)
	if row == nil {
		return c.it.Error()
	}
	return c.moveTo(row.K, row.Value)
}

// skip moves past all versions of a key, if the cursor is at that key.
func (c *cursor) skip(key []byte) error {
	if !bytes.Equal(c.key.UserKey, key) {
		return nil
	}
	row := c.it.Next()
	for row != nil && bytes.Equal(row.K.UserKey, key) {
		row = c.it.Next()
	}
	if row == nil { // the seek tells a gap from the end and from a new error
		return c.seek(layout.After(key))
	}
	return c.moveTo(row.K, row.Value)
}

func (c *cursor) moveTo(key pebble.InternalKey, value func([]byte) ([]byte, bool, error)) (err error) {
	if locate(c.keys, key.UserKey) < 0 {
		c.closeIter()
		return nil
	}
	c.key = key
	c.value, _, err = value(nil)
	return err
}
