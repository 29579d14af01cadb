package redis

import (
	"context"
	"errors"
	"math/rand/v2"
	"strconv"
	"time"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/coordinator/scan"
	"github.com/manykv/manykv/gateway/redis/values"
	"github.com/manykv/manykv/internal/resp"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

var searchCommands = []command{
	{name: "scan", arity: -2, stores: true, alone: true, run: rebinding(scanKeys), summary: "Returns a page of keys, and the cursor of the next one."},
	{name: "keys", arity: 2, stores: true, alone: true, run: rebinding(listKeys), summary: "Returns all keys that match a pattern."},
	{name: "dbsize", arity: 1, stores: true, alone: true, run: rebinding(countKeys), summary: "Returns the number of keys."},
	{name: "randomkey", arity: 1, stores: true, alone: true, run: rebinding(randomKey), summary: "Returns a random key."},
	{name: "flushdb", arity: -1, stores: true, writes: true, alone: true, run: thenOK(flushDatabase), summary: "Deletes all keys."},
	{name: "flushall", arity: -1, writes: true, alone: true, run: thenOK(flushAll), summary: "Deletes the keys of all databases that the client may write."},
}

// scanKeys returns a page of keys, and the cursor of the next one. COUNT is a hint, because a page with fewer than a
// thousand keys costs as much as one with a thousand.
func scanKeys(c *conn, bucket uint64, args [][]byte) error {
	cursor, err := strconv.ParseUint(string(args[1]), 10, 64)
	if err != nil {
		return values.ErrCursor
	}
	o, err := values.ParseScan(args[2:], "scan")
	if err != nil {
		return err
	}
	cursors := c.s.cursors(bucket)
	found, next, err := c.scanPage(bucket, cursors.hashAt(cursor), o)
	if err == nil && o.Type != nil {
		found, err = c.withType(bucket, found, values.Lower(o.Type))
	}
	if err == nil {
		c.out.Value([]any{strconv.FormatUint(cursors.cursorAt(next), 10), found})
	}
	return err
}

// scanPage returns a page of SCAN, and the hash at which to resume. A cursor cannot hold a key, so the index of an
// ordered bucket is searched in key order only if the first page can be the last.
func (c *conn) scanPage(bucket, from uint64, o values.ScanOptions) (found [][]byte, next uint64, err error) {
	if name := values.Lower(o.Type); o.Type != nil && name != kv.TypeString.String() && name != kv.TypeHash.String() {
		return nil, 0, nil
	}
	if from == 0 {
		found, whole, err := c.searchIndex(bucket, o.Pattern, max(o.Count, coordinator.PageKeys))
		if whole || err != nil && !errors.Is(err, errTooManyKeys) {
			return found, 0, err
		}
	}
	found, next, err = c.search(bucket, from, o.Pattern, o.Count)
	// The next page begins slightly before next. Within one slot, that would often repeat a key.
	cursors := c.s.cursors(bucket)
	for resume := cursors.hashAt(cursors.cursorAt(next)); len(found) > 0; found = found[:len(found)-1] {
		if hash := c.s.hashOfKey(bucket, found[len(found)-1]); hash < resume || hash >= next {
			break
		}
	}
	return found, next, err
}

func (s *Server) hashOfKey(bucket uint64, key []byte) uint64 {
	return sharding.Hash(bucket, storedKey(key, s.cfg.Limits.KeyBytes))
}

// withType returns the keys whose values have a type.
func (c *conn) withType(bucket uint64, keys [][]byte, name string) (kept [][]byte, err error) {
	ctx, cancel := c.context()
	defer cancel()
	stored := c.s.appendKeys(nil, keys, 1)
	for from, to := range c.s.batches(len(stored), func(i int) int { return len(stored[i]) }) {
		states, err := c.s.cfg.Store.Read.States(ctx, bucket, stored[from:to], coordinator.WithVersion, nil)
		if err != nil {
			return nil, err
		}
		for i := range states {
			if states[i].Version != 0 && states[i].Type.String() == name {
				kept = append(kept, keys[from+i])
			}
		}
	}
	return kept, nil
}

// scanTime is how long a SCAN keeps searching a large shard when few keys match. It never stops between small shards
// because of the time: some programs read only the first page.
const scanTime = 100 * time.Millisecond

// search returns about count matching keys, starting at a hash, and the hash at which to resume: 0 at the end,
// otherwise one with a greater cursor.
func (c *conn) search(bucket, from uint64, pattern []byte, count int) (found [][]byte, next uint64, err error) {
	filter := coordinator.Filter{Prefix: keyPrefix(values.LiteralPrefix(pattern))}
	next, size := from, 0
	for until := time.Now().Add(scanTime); ; {
		page, err := c.s.lister(bucket)(c.s.ctx, next, filter)
		if err != nil {
			return nil, 0, err
		}
		found, size = appendMatches(found, size, pattern, page.Keys)
		next = page.Next
		enough := len(found) >= count || time.Now().After(until) && sharding.SlotOf(next-1) == sharding.SlotOf(next)
		switch {
		case next == 0, enough && hashOf(cursorOf(next)) > from && next>>cutBits > from>>cutBits:
			return found, next, nil
		case size > c.s.cfg.Limits.AnswerBytes: // someone has crafted keys with the same cursor
			return nil, 0, errSameHash
		}
	}
}

// appendMatches appends the stored keys that match a pattern, and adds their bytes to size.
func appendMatches(found [][]byte, size int, pattern []byte, keys []string) ([][]byte, int) {
	for _, key := range keys {
		if own := []byte(redisKey(key)); pattern == nil || values.Matches(pattern, own) {
			found, size = append(found, own), size+len(own)
		}
	}
	return found, size
}

// lister returns the function that requests pages of a database. Each page has its own timeout, so listing a large
// database may take longer than a command. A listing by hash skips the shards that a database with one slot does not use.
func (s *Server) lister(bucket uint64) scan.ListFunc {
	return func(ctx context.Context, cursor uint64, f coordinator.Filter) (coordinator.Page, error) {
		ctx, cancel := context.WithTimeout(ctx, s.cfg.Timeout)
		defer cancel()
		if bucket&sharding.OneSlot == 0 || f.Order != coordinator.ByHash {
			return s.cfg.Store.Search.ListFiltered(ctx, bucket, cursor, f)
		}
		slot := sharding.SlotOf(sharding.HashString(bucket, ""))
		page, err := s.cfg.Store.Search.ListFiltered(ctx, bucket, max(cursor, sharding.FirstHash(slot)), f)
		if sharding.SlotOf(page.Next) > slot {
			page.Next = 0
		}
		return page, err
	}
}

// errSameHash: a scan cannot continue, because more keys than fit in a page have the same cursor.
const errSameHash = resp.Error("ERR too large: too many keys have nearly the same hash")

// slotHashes is the number of hashes in a slot.
const slotHashes = 1 << 64 / sharding.Slots

// randomKey returns a key from the first page after a random hash.
func randomKey(c *conn, bucket uint64, _ [][]byte) error {
	for _, cursor := range []uint64{rand.Uint64(), 0} {
		key, found, err := c.keyAfter(bucket, cursor)
		if err != nil {
			return err
		}
		if found {
			c.out.Bulk(key)
			return nil
		}
	}
	c.out.Null()
	return nil
}

// keyAfter returns a random key from the first page after a hash. If that page has only the beginning of the key's slot,
// it chooses again within the slot. Otherwise most keys of a large slot would hardly ever be chosen.
func (c *conn) keyAfter(bucket, hash uint64) (key []byte, found bool, err error) {
	keys, next, err := c.search(bucket, hash, nil, 1)
	if err != nil || len(keys) == 0 {
		return nil, false, err
	}
	key = keys[rand.IntN(len(keys))]
	slot := sharding.SlotOf(c.s.hashOfKey(bucket, key))
	if first := sharding.FirstHash(slot); hash <= first && next != 0 && sharding.SlotOf(next) == slot {
		keys, _, err = c.search(bucket, first+rand.Uint64N(slotHashes), nil, 1)
		if len(keys) > 0 {
			key = keys[rand.IntN(len(keys))]
		}
	}
	return key, true, err
}

// errUnindexed ends a search in the index: a shard is still building it, and would examine all its keys.
var errUnindexed = errors.New("the index is incomplete")

// searchIndex returns all keys that match a pattern, in one pass over the index of an ordered bucket. It returns
// false if the index cannot help: there is none, the pattern has no prefix, or more than maxKeys keys have that prefix.
// maxKeys is 0 for no limit. It returns errTooManyKeys if the keys don't fit in a reply.
func (c *conn) searchIndex(bucket uint64, pattern []byte, maxKeys int) (found [][]byte, whole bool, err error) {
	prefix := keyPrefix(values.LiteralPrefix(pattern))
	if prefix == "" {
		return nil, false, nil
	}
	if ordered, err := scan.IsOrdered(c.s.ctx, c.s.lister(bucket)); err != nil || !ordered {
		return nil, false, err
	}
	limit := 0
	examined := 0
	size := 0
	if maxKeys > 0 {
		limit = maxKeys + 1
	}
	for keys, err := range scan.Range(c.s.ctx, c.s.cfg.Store.Map(), onlyIndexed(c.s.lister(bucket)), kv.Range{Prefix: prefix}, limit) {
		examined += len(keys)
		if errors.Is(err, errUnindexed) || maxKeys > 0 && examined > maxKeys {
			return nil, false, nil
		}
		if err != nil {
			return nil, false, err
		}
		found, size = appendMatches(found, size, pattern, keys)
		if size > c.s.cfg.Limits.AnswerBytes {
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
