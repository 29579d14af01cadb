package wasi

import (
	"errors"
	"fmt"

	"github.com/manykv/manykv/kv"
)

// Spin's own interface, fermyon:spin/key-value@2.0.0, is served by the functions of wasi:keyvalue/store. It differs in
// their names, in get-keys, and in its error, which has an additional first case.

// caseTableFull is that case, store-table-full.
const caseTableFull = 0

// maxAllKeys limits the result of get-keys, which has no pages. The host needs about 100 bytes for each key, besides the
// key itself.
const maxAllKeys = 100_000

// getKeys returns all keys of a bucket as a list<string>.
func getKeys(c *call) error {
	g, err := c.bucket()
	if err != nil {
		return err
	}
	keys, refused := c.allKeys(g.Bucket)
	if refused != nil {
		c.refuse(4, refused)
		return nil
	}
	c.listed(4, keys)
	return nil
}

// allKeys reads the pages of a bucket's keys, and stops at the first one that exceeds a limit.
func (c *call) allKeys(b Bucket) (all []string, _ error) {
	size, most := 0, c.limits().BatchBytes
	for cursor := uint64(0); ; {
		page, next, err := b.ListKeys(c.ctx, cursor)
		if err != nil {
			return nil, err
		}
		for _, key := range page {
			size += len(key)
		}
		if len(all)+len(page) > maxAllKeys || size > most {
			return nil, fmt.Errorf("%w: get-keys returns at most %d keys and %d bytes; list-keys of wasi:keyvalue returns any number in pages",
				kv.ErrTooLarge, maxAllKeys, most)
		}
		all = append(all, page...)
		if next == 0 {
			return all, nil
		}
		cursor = next
	}
}

// refuseSpin is refuse for Spin's error.
func (a *answer) refuseSpin(at int, err error) {
	if errors.Is(err, errHandles) {
		a.byte(0, 1)
		a.byte(at, caseTableFull)
		return
	}
	a.refuse(at, err)
	a.image[at]++ // the other cases follow in the same order
}
