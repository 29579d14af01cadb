package layout

import (
	"fmt"

	"github.com/manykv/manykv/sharding"
)

// Scan visits the rows from start up to, but not including, end, in order and while visit asks for more. Their keys and values
// are valid only during the visit.
type Scan func(start, end []byte, visit func(key, value []byte) (more bool, err error)) error

// Each calls visit, in order, for the rows of a machine whose keys begin with prefix. It passes
// the rest of the key and the value, which are valid only until visit returns.
func Each(scan Scan, prefix []byte, visit func(name, value []byte) error) error {
	return scan(prefix, Successor(prefix), func(key, value []byte) (bool, error) { return true, visit(key[len(prefix):], value) })
}

// Load decodes a shard's rows whose keys begin with prefix. Errors call them what.
func Load[T any](scan Scan, shard sharding.Shard, what string, prefix []byte, decode func(name, row []byte) (T, error)) (all []T, err error) {
	err = Each(scan, prefix, func(name, row []byte) error {
		v, err := decode(name, row)
		all = append(all, v)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("fsm: the %s of shard %d: %w", what, shard, err)
	}
	return all, nil
}
