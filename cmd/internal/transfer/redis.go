package transfer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/manykv/manykv/internal/records"
	"github.com/manykv/manykv/kv"
)

// RedisFigures are the statistics of an import from Redis.
type RedisFigures struct {
	PairFigures
	Skipped Remarks `json:"skipped"` // keys of other types, and keys or values that exceed the limits
}

// redisImport is an import in progress.
type redisImport struct {
	pairImport
	from         redisConn // to the primary that is being read
	name         func(key []byte) string
	limits       kv.Limits
	ignoreExpiry bool // do not read the remaining TTLs of keys

	listed      atomic.Int64
	skipped     Remarks // only for the goroutine that reads
	noFieldTTLs bool    // the primary has no TTLs for fields; only for the goroutine that reads
}

// ImportRedis imports the strings and hashes of a Redis server or cluster, with their remaining TTLs,
// while it serves other clients. name returns the key under which a Redis key is stored. Keys that are
// written meanwhile may have their old or new value.
func (c Config) ImportRedis(ctx context.Context, from *Redis, name func(key []byte) string, to setter, state StateFile) (*RedisFigures, error) {
	c = c.WithDefaults()
	mark, err := openBookmark(state, from.name)
	if err != nil {
		return nil, err
	}
	if mark.published { // another scan would write to the bucket in service, and success could hide a newer source
		return nil, fmt.Errorf("%s may have changed since: remove the state file %s to load it again", from.name, mark.file)
	}
	id, err := from.runID(mark)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", from.name, err)
	}
	i := &redisImport{
		pairImport: c.newPairImport(ctx, mark, to), name: name,
		limits: c.Limits.WithDefaults(), ignoreExpiry: c.Input.IgnoreExpiry, skipped: mark.state.Skipped,
	}
	if i.earlier > 0 {
		c.Note(fmt.Sprintf("resuming: %s stored before", count(i.earlier, "key was", "keys were")))
	}
	var all int64
	for _, p := range from.primaries {
		all += p.keys
	}
	stop := c.Watch(func() Progress { return Progress{i.listed.Load(), all, "import: " + i.done.pairFigures().String()} })
	err = i.sender.Wait(i.run(ctx, from, id))
	stop()
	if errors.Is(err, errSlotsMoved) || isRefusal(err, "MOVED", "ASK") {
		return nil, fmt.Errorf("%s: %w", from.name, errSlotsMoved) // not Stopped, because it cannot be resumed
	}
	if err != nil {
		return nil, mark.stopped(ctx, fmt.Errorf("%s: %w", from.name, err))
	}
	return &RedisFigures{*i.figures(), i.skipped}, mark.finished()
}

// run reads one primary after the other, and then checks that none has changed.
func (i *redisImport) run(ctx context.Context, from *Redis, id string) error {
	first, cursor, err := parsePosition(i.mark.state.Cursor, len(from.primaries))
	if err != nil {
		return fmt.Errorf("state file %s: %w", i.mark.file, err)
	}
	for n := first; n < len(from.primaries); n++ {
		if err := from.enter(ctx, &from.primaries[n]); err != nil {
			return err
		}
		i.from, i.noFieldTTLs = from.conn, false
		if err := i.readPrimary(n, cursor, id); err != nil {
			return err
		}
		cursor = "0"
	}
	for n := range from.primaries {
		if err := from.enter(ctx, &from.primaries[n]); err != nil {
			return err
		}
	}
	return nil
}

// formatPosition returns how a state file names a cursor of the nth primary, counted from 0.
func formatPosition(n int, cursor string) string {
	if n == 0 {
		return cursor
	}
	return fmt.Sprintf("%s/%d", cursor, n)
}

// parsePosition reverses formatPosition. The empty text is the beginning.
func parsePosition(text string, primaries int) (n int, cursor string, err error) {
	cursor, number, _ := strings.Cut(text, "/")
	if n, err = strconv.Atoi(cmp.Or(number, "0")); err != nil || n < 0 || n >= primaries {
		return 0, "", fmt.Errorf("the cursor %q belongs to none of the %d primaries", text, primaries)
	}
	return n, cmp.Or(cursor, "0"), nil
}

// readPrimary reads page after page of the nth primary, and sets a few batches at a time. If SCAN returns
// a key twice that is written meanwhile, either value may remain.
func (i *redisImport) readPrimary(n int, cursor, id string) (err error) {
	send := func(pairs []records.Record, cursor string) error {
		skipped := i.skipped.clone()
		return i.sender.Send(i.batch(pairs, i.setRecords, func(s *importState) {
			s.Version = redisVersion
			s.Cursor = formatPosition(n, cursor)
			s.RunID = id
			s.Skipped = skipped
		}))
	}
	for next := ""; err == nil && next != "0"; cursor = next {
		next, err = i.page(cursor, send)
	}
	return err
}

// scan returns a page of keys and the cursor of the next one.
func (i *redisImport) scan(cursor string) (keys []string, next string, err error) {
	answer, err := i.from.Do("SCAN", cursor, "COUNT", fmt.Sprint(batchKeys))
	if err != nil {
		return nil, "", fmt.Errorf("SCAN: %w", err)
	}
	next, listed, ok := scanned(answer)
	if !ok {
		return nil, "", fmt.Errorf("SCAN: got %.80v, want a cursor and keys", answer)
	}
	for _, key := range listed {
		if text, ok := key.([]byte); ok {
			keys = append(keys, string(text))
		} else {
			i.skipped.addRemark(Remark{Why: fmt.Sprintf("a key of %d bytes, at most %d are allowed", key, i.limits.KeyBytes)})
		}
	}
	return keys, next, nil
}

// page reads a page and returns the cursor of the next one. It calls set with batches of pairs, and
// with the cursor from which to resume once they are set. It reads the sizes of the values first,
// so that neither side has to hold many large ones.
func (i *redisImport) page(cursor string, set func(pairs []records.Record, cursor string) error) (next string, err error) {
	keys, next, err := i.scan(cursor)
	if err != nil {
		return "", err
	}
	sizes, others, err := i.sizes(keys)
	if err != nil {
		return "", err
	}
	hashes, err := i.hashesAmong(others)
	if err != nil {
		return "", err
	}
	fitting := slices.DeleteFunc(slices.Clone(keys), func(key string) bool {
		_, fits := sizes[key]
		return !fits
	})
	err = forEach(batches(Each(fitting), func(key string) int64 { return keySize(key) + sizes[key] }), func(batch []string) error {
		pairs, err := i.pairs(batch)
		if err != nil {
			return err
		}
		return set(pairs, cursor)
	})
	if err == nil {
		err = forEach(batches(i.hashes(hashes), recordSize), func(pairs []records.Record) error { return set(pairs, cursor) })
	}
	if err != nil {
		return "", err
	}
	i.listed.Add(int64(len(keys)))
	return next, set(nil, next)
}

// sizes returns the sizes of the strings that can be imported, and the keys of other types. It records why
// the remaining strings cannot be imported.
func (i *redisImport) sizes(keys []string) (sizes map[string]int64, others []string, err error) {
	for _, key := range keys {
		i.from.Send("STRLEN", key)
	}
	sizes = make(map[string]int64)
	for _, key := range keys {
		switch size, err := i.from.receiveNumber("STRLEN"); {
		case isOtherType(err):
			others = append(others, key)
		case err != nil:
			return nil, nil, err
		default:
			if err := checkPair(i.limits, i.name([]byte(key)), size); err != nil {
				i.skip(key, err.Error())
			} else {
				sizes[key] = size
			}
		}
	}
	return sizes, others, nil
}

func (i *redisImport) skip(key, why string) {
	i.skipped.addRemark(Remark{Key: i.name([]byte(key)), Why: why})
}

// hashesAmong returns the hashes among keys that are not strings, and records the types of the others.
func (i *redisImport) hashesAmong(keys []string) (hashes []string, err error) {
	for _, key := range keys {
		i.from.Send("TYPE", key)
	}
	for _, key := range keys {
		kind, err := i.from.Receive()
		switch {
		case err != nil:
			return nil, fmt.Errorf("TYPE: %w", err)
		case kind == "hash":
			hashes = append(hashes, key)
		case kind != "none": // otherwise the key no longer exists
			i.skip(key, fmt.Sprintf("type %v, want string or hash", kind))
		}
	}
	return hashes, nil
}

// pairs reads keys. It reads the TTL after the value: if the key is written in between, the older
// value gets the newer expiry. In the other order, a new value might get no expiry.
func (i *redisImport) pairs(keys []string) (pairs []records.Record, err error) {
	for _, key := range keys {
		i.from.Send("GET", key)
		i.from.Send("PTTL", key)
	}
	for _, key := range keys {
		value, failed := i.from.Receive()
		if failed != nil && !isOtherType(failed) {
			return nil, fmt.Errorf("GET: %w", failed)
		}
		expiry, err := i.receiveExpiry()
		if err != nil {
			return nil, err
		}
		content, ok := value.([]byte)
		switch {
		case failed != nil || !ok && value != nil: // something changed after the size was read
			i.skip(key, replaced)
		case value != nil:
			pairs = append(pairs, records.Record{Key: i.name([]byte(key)), Value: content, Expiry: expiry})
		}
	}
	return pairs, nil
}

// replaced is why a key is skipped that has changed between two commands.
const replaced = "it was replaced with another type meanwhile"

// vanished is the expiry of a key that no longer exists.
var vanished = time.Unix(0, 0)

// receiveExpiry receives the reply to PTTL. The zero time means never. A key that has vanished since its value was read
// counts as expired, so that it still displaces an older value.
func (i *redisImport) receiveExpiry() (expiry time.Time, err error) {
	ms, err := i.from.receiveNumber("PTTL")
	if err != nil {
		return expiry, err
	}
	if ms == -2 {
		return vanished, nil
	}
	if ms >= 0 && !i.ignoreExpiry {
		expiry = time.Now().Add(min(time.Duration(ms), kv.MaxTTL/time.Millisecond) * time.Millisecond)
	}
	return expiry, nil
}
