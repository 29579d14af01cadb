package pebblerow

import (
	"errors"

	"github.com/cockroachdb/pebble/v2"

	"github.com/manykv/manykv/fsm/internal/layout"
)

// Span returns iterator bounds for all keys that begin with prefix.
func Span(prefix []byte) *pebble.IterOptions {
	return &pebble.IterOptions{LowerBound: prefix, UpperBound: layout.Successor(prefix)}
}

// Scan returns the scan of a reader.
func Scan(from pebble.Reader) layout.Scan {
	return func(start, end []byte, visit func(key, value []byte) (bool, error)) (err error) {
		it, err := from.NewIter(&pebble.IterOptions{LowerBound: start, UpperBound: end})
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, it.Close()) }() // includes the iterator's own error
		for it.First(); it.Valid(); it.Next() {
			value, err := it.ValueAndErr()
			if err != nil {
				return err
			}
			if more, err := visit(it.Key(), value); err != nil || !more {
				return err
			}
		}
		return nil
	}
}
