package transfer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/manykv/manykv/internal/records"
	"github.com/manykv/manykv/internal/resp"
	"github.com/manykv/manykv/kv"
)

// RedisFigures are the statistics of an import from Redis.
type RedisFigures struct {
	PairFigures
	Skipped Remarks `json:"skipped"` // keys of other types, and keys or values that exceed the limits
}

// Redis is a connection to a Redis server.
type Redis struct {
	*resp.Conn
	name string // without the password
}

// OpenRedis connects to a Redis server. The caller closes the connection.
func (c Config) OpenRedis(ctx context.Context, server resp.Server) (*Redis, error) {
	server.Timeout = c.withDefaults().Timeout
	conn, err := resp.Dial(ctx, server, kv.MaxValueBytes)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", &server, err)
	}
	return &Redis{conn, server.String()}, nil
}

// receiveNumber receives the reply to a command that returns a number.
func (r *Redis) receiveNumber(command string) (int64, error) {
	answer, err := r.Receive()
	if err != nil {
		return 0, fmt.Errorf("%s: %w", command, err)
	}
	n, ok := answer.(int64)
	if !ok {
		return 0, fmt.Errorf("%s: got %.80v, want a number", command, answer)
	}
	return n, nil
}

// redisImport is an import in progress.
type redisImport struct {
	pairImport
	from         *Redis
	name         func(key []byte) string
	limits       kv.Limits
	ignoreExpiry bool // do not read the remaining TTLs of keys

	listed  atomic.Int64
	skipped Remarks // only for the goroutine that reads
}

// ImportRedis imports the strings and hashes of a Redis server, with their remaining TTLs, while it
// serves other clients. name returns the key under which a Redis key is stored. Keys that are written
// meanwhile may have their old or new value.
func (c Config) ImportRedis(ctx context.Context, from *Redis, name func(key []byte) string, to setter, state StateFile) (*RedisFigures, error) {
	c = c.withDefaults()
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
		pairImport: c.newPairImport(ctx, mark, to), from: from, name: name,
		limits: c.Limits.WithDefaults(), ignoreExpiry: c.Input.IgnoreExpiry, skipped: mark.state.Skipped,
	}
	if i.earlier > 0 {
		c.Note(fmt.Sprintf("resuming: %s imported before", count(i.earlier, "key was", "keys were")))
	}
	total, _ := from.Do("DBSIZE") // if this fails, there is no progress bar
	all, _ := total.(int64)
	stop := c.Watch(func() Progress { return Progress{i.listed.Load(), all, "import: " + i.done.pairFigures().String()} })
	err = i.run(id)
	stop()
	if err != nil {
		return nil, mark.stopped(ctx, fmt.Errorf("%s: %w", from.name, err))
	}
	return &RedisFigures{*i.figures(), i.skipped}, mark.finished()
}

// runID returns the server's run id if progress is saved. Cursors are valid only for one process
// of the server, because each orders its keys differently.
func (r *Redis) runID(mark *bookmark) (id string, err error) {
	if mark.file == "" {
		return "", nil
	}
	answer, err := r.Do("INFO", "server")
	if err != nil {
		return "", fmt.Errorf("INFO, which a resumable import needs: %w", err)
	}
	info, _ := answer.([]byte)
	for line := range strings.Lines(string(info)) {
		if found, ok := strings.CutPrefix(strings.TrimSpace(line), "run_id:"); ok {
			id = found
		}
	}
	switch {
	case id == "":
		return "", errors.New("INFO shows no run_id, which a resumable import needs")
	case mark.state.RunID != "" && mark.state.RunID != id:
		return "", fmt.Errorf("it was restarted since the import began, and lists its keys in another order: remove the state file %s to start over", mark.file)
	default:
		return id, nil
	}
}

// run reads page after page, and sets a few batches at a time. If SCAN returns a key twice that is
// written meanwhile, either value may remain.
func (i *redisImport) run(id string) (err error) {
	send := func(pairs []records.Record, cursor string) error {
		skipped := i.skipped.clone()
		return i.sender.Send(i.batch(pairs, i.setRecords, func(s *importState) {
			s.Version = redisVersion
			s.Cursor = cursor
			s.RunID = id
			s.Skipped = skipped
		}))
	}
	for cursor, next := cmp.Or(i.mark.state.Cursor, "0"), ""; err == nil && next != "0"; cursor = next {
		next, err = i.page(cursor, send)
	}
	return i.sender.Wait(err)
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

// isOtherType reports whether a command failed because the key's value has another type.
func isOtherType(err error) bool {
	refused, ok := errors.AsType[resp.Error](err)
	return ok && strings.HasPrefix(string(refused), "WRONGTYPE")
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
		expiry, exists, err := i.receiveExpiry()
		if err != nil {
			return nil, err
		}
		content, ok := value.([]byte)
		switch {
		case failed != nil || !ok && value != nil: // something changed after the size was read
			i.skip(key, replaced)
		case value != nil && exists:
			pairs = append(pairs, records.Record{Pair: kv.Pair{Key: i.name([]byte(key)), Value: content}, Expiry: expiry})
		}
	}
	return pairs, nil
}

// replaced is why a key is skipped that has changed between two commands.
const replaced = "it was replaced with another type meanwhile"

// receiveExpiry receives the reply to PTTL. The zero time means never.
func (i *redisImport) receiveExpiry() (expiry time.Time, exists bool, err error) {
	ms, err := i.from.receiveNumber("PTTL")
	if err != nil {
		return expiry, false, err
	}
	if ms >= 0 && !i.ignoreExpiry {
		expiry = time.Now().Add(min(time.Duration(ms), kv.MaxTTL/time.Millisecond) * time.Millisecond)
	}
	return expiry, ms != -2, nil
}
