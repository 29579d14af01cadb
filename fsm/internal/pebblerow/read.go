package pebblerow

import (
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/sharding"
)

// Each calls visit, in order, for the rows of a machine whose keys begin with prefix. It passes
// the rest of the key and the value, which are valid only until visit returns.
func Each(r pebble.Reader, prefix []byte, visit func(name, value []byte) error) (err error) {
	it, err := r.NewIter(Span(prefix))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, it.Close()) }() // includes the iterator's own error
	for it.First(); it.Valid(); it.Next() {
		value, err := it.ValueAndErr()
		if err != nil {
			return err
		}
		if err := visit(it.Key()[len(prefix):], value); err != nil {
			return err
		}
	}
	return nil
}

// Load decodes a shard's rows whose keys begin with prefix. Errors call them what.
func Load[T any](from pebble.Reader, shard sharding.Shard, what string, prefix []byte, decode func(name, row []byte) (T, error)) (all []T, err error) {
	err = Each(from, prefix, func(name, row []byte) error {
		v, err := decode(name, row)
		all = append(all, v)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("fsm: the %s of shard %d: %w", what, shard, err)
	}
	return all, nil
}

// Span returns iterator bounds for all keys that begin with prefix.
func Span(prefix []byte) *pebble.IterOptions {
	return &pebble.IterOptions{LowerBound: prefix, UpperBound: layout.Successor(prefix)}
}
