package redis

import (
	"context"
	"errors"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/coordinator/scan"
	"github.com/manykv/manykv/kv"
)

// errUnindexed ends a search in the index: a shard is still building it, and would examine all its keys.
var errUnindexed = errors.New("the index is incomplete")

// searchIndex returns all keys that match a pattern, in one pass over the index of an ordered bucket. It returns
// false if the index cannot help: there is none, the pattern has no prefix, or more than most keys have that prefix.
// most is 0 for no limit. It returns errTooManyKeys if the keys don't fit in a reply.
func (c *conn) searchIndex(pattern []byte, most int) (found [][]byte, whole bool, err error) {
	prefix := keyPrefix(literalPrefix(pattern))
	if prefix == "" {
		return nil, false, nil
	}
	if ordered, err := scan.IsOrdered(c.s.ctx, c.s.lister(c.db)); err != nil || !ordered {
		return nil, false, err
	}
	limit, examined, size := 0, 0, 0
	if most > 0 {
		limit = most + 1
	}
	for keys, err := range scan.Range(c.s.ctx, c.s.cfg.Store.Map(), onlyIndexed(c.s.lister(c.db)), kv.Range{Prefix: prefix}, limit) {
		if examined += len(keys); errors.Is(err, errUnindexed) || most > 0 && examined > most {
			return nil, false, nil
		}
		if err != nil {
			return nil, false, err
		}
		if found, size = appendMatches(found, size, pattern, keys); size > c.s.cfg.Limits.AnswerBytes {
			return nil, false, errTooManyKeys
		}
	}
	return found, true, nil
}

// onlyIndexed makes list return errUnindexed for a shard without the index.
func onlyIndexed(list scan.ListFunc) scan.ListFunc {
	return func(ctx context.Context, cursor uint64, f coordinator.Filter) (coordinator.Page, error) {
		f.Order = coordinator.AnyOrder
		page, err := list(ctx, cursor, f)
		if err == nil && !page.Sorted {
			err = errUnindexed
		}
		return page, err
	}
}
