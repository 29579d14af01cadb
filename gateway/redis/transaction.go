package redis

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
)

var transactionCommands = []command{
	{name: "multi", arity: 1, atOnce: true, run: thenOK(multi), summary: "Begins a transaction."},
	{name: "exec", arity: 1, atOnce: true, run: execute, summary: "Runs the commands since MULTI atomically."},
	{name: "discard", arity: 1, atOnce: true, run: thenOK(discard), summary: "Discards the commands since MULTI."},
	{name: "watch", arity: -2, keys: allKeys, atOnce: true, run: thenOK(watch), summary: "Makes the next EXEC fail if one of the keys changes."},
	{name: "unwatch", arity: 1, run: thenOK(unwatch), summary: "Forgets the watched keys."},
}

// transaction has the commands since MULTI. EXEC derives their keys from the arguments, so that a waiting client holds
// each key only once.
type transaction struct {
	queued  []queuedCommand
	bytes   int   // memory for all commands since MULTI
	held    int64 // reserved in the budget for large commands
	spoiled error // the error that EXEC will return
}

type queuedCommand struct {
	cmd  *command
	args [][]byte
}

// watchedKey is a key in a WATCH with its version at that time.
type watchedKey struct {
	db      int
	bucket  uint64 // in which the key had the version
	key     string
	version uint64
}

// watchedKeys has the watched keys of a connection.
type watchedKeys struct {
	keys []watchedKey
	// missing has the keys that did not exist at WATCH. A missing key always has version 0, so EXEC cannot notice if
	// the key existed in the meantime. It must notice if the client has read that value: see found.
	missing map[string]bool
	changed bool
}

func (w *watchedKeys) add(one watchedKey) {
	w.keys = append(w.keys, one)
	if one.version == 0 {
		if w.missing == nil {
			w.missing = make(map[string]bool)
		}
		w.missing[one.key] = true
	}
}

// found records that a read found an existing key.
func (w *watchedKeys) found(key string) { w.changed = w.changed || w.missing[key] }

const (
	errAborted     = replyError("EXECABORT Transaction discarded because of previous errors.")
	errNoMulti     = replyError("ERR EXEC without MULTI")
	errAlone       = replyError("ERR Command not allowed inside a transaction")
	errTooMuch     = replyError("ERR too large: the commands of a transaction have more bytes than a batch may have")
	errManyWatched = replyError("ERR too large: more watched keys than a batch may have")
	errTxSlots     = replyError("EXECABORT the keys of a transaction must share a slot: put the same {tag} in each, as in {user1}:name and {user1}:mail. For commands that need not be atomic, use a pipeline without MULTI, or the setting redis_multi = \"each\"")
	errTxWatch     = replyError("EXECABORT the keys of a transaction after WATCH must share a slot, whatever the setting redis_multi: put the same {tag} in each, as in {user1}:name and {user1}:mail")
	errWatchSlots  = replyError("EXECABORT the watched keys must share the slot of the transaction: put the same {tag} in each, or send UNWATCH if they are from an earlier WATCH")
	errDatabases   = replyError("EXECABORT the watched keys are in another database")
)

// errWatched stops a transaction because a watched key has changed.
var errWatched = errors.New("a watched key has changed")

// queuedBytes is the approximate overhead of a queued command with few arguments.
const queuedBytes = 256

// enqueue queues a command for EXEC. Like a command that is being received, a transaction counts towards the budget
// once it is large.
func (c *conn) enqueue(cmd *command, args [][]byte) {
	t := c.multi
	more := size(args) + max(queuedBytes, len(args)*argumentBytes)
	t.bytes += more
	switch {
	case t.bytes > c.s.cfg.Limits.BatchBytes:
		c.failTransaction()
		c.out.fail(errTooMuch)
		return
	case t.spoiled != nil: // EXEC will not need the command
		c.out.simple("QUEUED")
		return
	case t.bytes <= keptBuffer:
	case c.in.budget.Take(int64(more)):
		t.held += int64(more)
	default:
		c.failTransaction()
		c.out.fail(errReaderBusy)
		return
	}
	own, text := make([][]byte, len(args)), slices.Concat(args...)
	for i, arg := range args {
		own[i], text = text[:len(arg):len(arg)], text[len(arg):]
	}
	t.queued = append(t.queued, queuedCommand{cmd, own})
	c.out.simple("QUEUED")
}

// failTransaction makes EXEC refuse the current transaction, if any.
func (c *conn) failTransaction() {
	if c.multi != nil {
		c.multi.spoiled = errAborted
		c.release(c.multi)
	}
}

// release returns the memory of a transaction's commands.
func (c *conn) release(t *transaction) {
	c.in.budget.Give(t.held)
	t.queued, t.held = nil, 0
}

// endTransaction discards the transaction, if any, and the watched keys.
func (c *conn) endTransaction() {
	if c.multi != nil {
		c.release(c.multi)
	}
	c.multi, c.watch = nil, watchedKeys{}
}

func multi(c *conn, _ [][]byte) error {
	if c.multi != nil {
		return replyError("ERR MULTI calls can not be nested")
	}
	c.multi = &transaction{}
	return nil
}

func discard(c *conn, _ [][]byte) error {
	if c.multi == nil {
		return replyError("ERR DISCARD without MULTI")
	}
	c.endTransaction()
	return nil
}

func unwatch(c *conn, _ [][]byte) error {
	c.watch = watchedKeys{}
	return nil
}

func watch(c *conn, args [][]byte) error {
	if c.multi != nil {
		return replyError("ERR WATCH inside MULTI is not allowed")
	}
	ctx, done := c.context()
	defer done()
	bucket, err := c.s.bucket(ctx, c.db)
	if err != nil {
		return err
	}
	keys, _ := distinct(appendKeys(nil, args[1:], 1))
	items, err := c.s.cfg.Store.Read.Items(ctx, bucket, keys)
	if err != nil {
		return err
	}
	if len(c.watch.keys)+len(keys) > c.s.cfg.Limits.BatchKeys {
		return errManyWatched
	}
	for i, key := range keys {
		w := watchedKey{db: c.db, bucket: bucket, key: key}
		if items[i] != nil {
			w.version = items[i].Version
		}
		c.watch.add(w)
	}
	return nil
}

func execute(c *conn, _ [][]byte) error {
	if c.multi == nil {
		return errNoMulti
	}
	t, watched := c.multi, c.watch
	c.multi, c.watch = nil, watchedKeys{}
	defer c.release(t)
	if t.spoiled != nil {
		return t.spoiled
	}
	ctx, done := c.context()
	defer done()
	bucket, err := c.s.bucket(ctx, c.db)
	if err != nil {
		return err
	}
	var b batch
	for _, q := range t.queued {
		b.add(c, q.cmd, q.args)
	}
	if len(b.keys) > 0 && !sameSlot(bucket, b.keys) {
		switch {
		case !c.s.cfg.DividesMulti:
			return errTxSlots
		case len(watched.keys) > 0:
			return errTxWatch
		}
		return c.executeBySlot(ctx, bucket, &b)
	}
	for _, w := range watched.keys {
		if w.db != c.db {
			return errDatabases
		}
		// If the bucket was deleted and created again, the key may have the same version with another value.
		watched.changed = watched.changed || w.version != 0 && w.bucket != bucket
		b.keys = append(b.keys, w.key)
	}
	if len(b.keys) > 0 && !sameSlot(bucket, b.keys) {
		return errWatchSlots
	}
	if watched.changed {
		c.out.nullArray()
		return nil
	}
	read, written := c.touched(&b)
	c.remember(read)
	err = (&atomicBatch{batch: b, watched: watched.keys}).execute(ctx, c, bucket, nil)
	c.wrote(written)
	switch {
	case errors.Is(err, errWatched):
		c.out.nullArray()
	case err != nil:
		return err
	default:
		c.answerTransaction(&b)
	}
	return nil
}

// atomicBatch has commands on keys of one slot that are executed atomically: a transaction, one slot's part of it, or
// a single command that reads before it writes.
type atomicBatch struct {
	batch
	watched []watchedKey // their keys are the last ones of the batch
	err     error        // why the batch was not applied, or may not have been
}

// execute executes the commands. Their replies are valid only if it returns no error. errWatched means that a watched
// key has changed. kept counts the values of several such batches together; it may be nil.
func (b *atomicBatch) execute(ctx context.Context, c *conn, bucket uint64, kept *atomic.Int64) error {
	keys, places := distinct(b.keys)
	waitFor := keys
	if len(b.watched) > 0 { // waiting is useless, because the watched keys would have changed by then
		waitFor = nil
	}
	tries, before := 0, int64(0) // before is the size of the values in the last try
	return c.s.atomically(ctx, bucket, keys, waitFor, func(v *view) bool {
		if kept != nil {
			kept.Add(-before)
			v.kept = kept
		}
		pairs := v.at(places)
		for i, w := range b.watched {
			pairs[len(pairs)-len(b.watched)+i].expect(w.version)
		}
		if tries++; len(b.watched) > 0 && tries > 1 {
			v.load() // finds out whether a watched key has changed
		}
		for i := range b.ops {
			o := &b.ops[i]
			o.out = o.act(v, pairs[o.from:o.to], c.out.v3)
		}
		before = v.bytes
		return true
	})
}

// act executes a command on its pairs.
func (o *operation) act(v *view, pairs []*pair, v3 bool) *reply {
	out := &reply{v3: v3, view: v}
	var err error
	switch {
	case o.cmd.unpaired(o.args):
		err = errArity(o.cmd.name)
	case o.cmd.act != nil:
		err = o.cmd.act(pairs, o.args, out)
	}
	if err != nil {
		out.fail(err)
	}
	return out
}

// answerTransaction replies to a committed transaction, and runs its commands that use no pairs.
func (c *conn) answerTransaction(b *batch) {
	c.out.array(len(b.ops))
	for i := range b.ops {
		o := &b.ops[i]
		if o.cmd.run == nil {
			c.out.b = append(c.out.b, o.out.b...)
		} else if err := o.cmd.run(c, o.args); err != nil {
			c.out.fail(err)
		}
	}
}

// expect makes the commit depend on the pair's version.
func (p *pair) expect(version uint64) {
	if p.expects && p.read != version {
		p.of.err = errWatched // the key changed between two WATCH commands
	}
	p.expects, p.read = true, version
}
