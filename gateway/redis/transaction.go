package redis

import (
	"fmt"
	"slices"
	"strings"

	"github.com/manykv/manykv/gateway/redis/values"
	"github.com/manykv/manykv/internal/resp"
)

var transactionCommands = []command{
	{name: "multi", arity: 1, atOnce: true, local: true, run: thenOK(multi), summary: "Begins a transaction."},
	{name: "exec", arity: 1, atOnce: true, run: execute, summary: "Runs the commands since MULTI atomically."},
	{name: "discard", arity: 1, atOnce: true, run: thenOK(discard), summary: "Discards the commands since MULTI."},
	{name: "watch", arity: -2, keys: allKeys, atOnce: true, run: thenOK(rebinding(watchKeys)), summary: "Makes the next EXEC fail if one of the keys changes."},
	{name: "unwatch", arity: 1, run: thenOK(unwatch), summary: "Forgets the watched keys."},
}

// transaction has the commands since MULTI. EXEC derives their keys from the arguments, so that a waiting client holds
// each key only once.
type transaction struct {
	queued   []queuedCommand
	bytes    int   // memory for all commands since MULTI
	held     int64 // reserved in the budget for large commands
	abortErr error // the error that EXEC will return
}

type queuedCommand struct {
	cmd  *command
	args [][]byte
}

// watchedKey is a key in a WATCH with its version at that time.
type watchedKey struct {
	db      int
	bucket  uint64 // the bucket in which the key had the version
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

// awaits reports whether a read of keys may find one that did not exist at WATCH.
func (w *watchedKeys) awaits(keys []string) bool {
	return w.missing != nil && slices.ContainsFunc(keys, func(key string) bool { return w.missing[key] })
}

// found records that a read found an existing key.
func (w *watchedKeys) found(key string) { w.changed = w.changed || w.missing[key] }

const (
	errAborted     = resp.Error("EXECABORT Transaction discarded because of previous errors.")
	errNoMulti     = resp.Error("ERR EXEC without MULTI")
	errAlone       = resp.Error("ERR Command not allowed inside a transaction")
	errManyWatched = resp.Error("ERR too large: more watched keys than a batch may have")
	errTxSlots     = resp.Error("EXECABORT the keys of a transaction must share a slot: put the same {tag} in each, as in {user1}:name and {user1}:mail. For commands that need not be atomic, use a pipeline without MULTI, or the setting redis_multi = \"each\"")
	errTxWatch     = resp.Error("EXECABORT the keys of a transaction after WATCH must share a slot, whatever the setting redis_multi: put the same {tag} in each, as in {user1}:name and {user1}:mail")
	errWatchSlots  = resp.Error("EXECABORT the watched keys must share the slot of the transaction: put the same {tag} in each, or send UNWATCH if they are from an earlier WATCH")
	errDatabases   = resp.Error("EXECABORT the watched keys are in another database")
)

const (
	// queuedBytes is the approximate overhead of a queued command with few arguments.
	queuedBytes = 256
	// transactionBatches is the size of the largest transaction, as a multiple of the largest batch.
	transactionBatches = 2
)

// enqueue queues a command for EXEC. Like a command that is being received, a transaction counts towards the budget
// once it is large.
func (c *conn) enqueue(cmd *command, args [][]byte) error {
	if cmd.alone {
		return errAlone
	}
	t, maxBytes := c.multi, transactionBatches*c.s.cfg.Limits.BatchBytes
	more := size(args) + max(queuedBytes, len(args)*resp.ArgumentBytes)
	t.bytes += more
	switch {
	case t.bytes > maxBytes:
		return resp.Error(fmt.Sprintf("ERR too large: the commands of a transaction take more than %d bytes", maxBytes))
	case t.abortErr != nil: // EXEC will not need the command
		return nil
	case t.bytes <= resp.KeptBuffer:
	case c.in.Reserve(int64(more)):
		t.held += int64(more)
	default:
		return resp.ErrBusy
	}
	own, text := make([][]byte, len(args)), slices.Concat(args...)
	for i, arg := range args {
		own[i], text = text[:len(arg):len(arg)], text[len(arg):]
	}
	t.queued = append(t.queued, queuedCommand{cmd, own})
	return nil
}

// release returns the memory of a transaction's commands.
func (c *conn) release(t *transaction) {
	c.in.Memory.Give(t.held)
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
		return resp.Error("ERR MULTI calls can not be nested")
	}
	c.multi = &transaction{}
	return nil
}

func discard(c *conn, _ [][]byte) error {
	if c.multi == nil {
		return resp.Error("ERR DISCARD without MULTI")
	}
	c.endTransaction()
	return nil
}

func unwatch(c *conn, _ [][]byte) error {
	c.watch = watchedKeys{}
	return nil
}

func watchKeys(c *conn, bucket uint64, args [][]byte) error {
	if c.multi != nil {
		return resp.Error("ERR WATCH inside MULTI is not allowed")
	}
	ctx, cancel := c.context()
	defer cancel()
	keys, _ := distinct(c.s.appendKeys(nil, args[1:], 1))
	versions, err := c.s.cfg.Store.State.Versions(ctx, bucket, keys)
	if err != nil {
		return err
	}
	if len(c.watch.keys)+len(keys) > c.s.cfg.Limits.BatchKeys {
		return errManyWatched
	}
	for i, key := range keys {
		c.countKey(key, false, 0)
		c.watch.add(watchedKey{db: c.db, bucket: bucket, key: key, version: versions[i]})
	}
	return nil
}

func execute(c *conn, _ [][]byte) error {
	if c.multi == nil {
		return errNoMulti
	}
	c.addTransaction()
	c.pipeline.execute()
	return nil
}

// addTransaction ends the transaction, and adds it to the pipeline.
func (c *conn) addTransaction() {
	p := &c.pipeline
	if len(c.watch.keys) > 0 {
		p.execute() // its reads may find a watched key
	}
	t, watched := c.multi, c.watch
	c.multi, c.watch = nil, watchedKeys{}
	defer c.release(t)
	keys, atOnce := 0, t.held > 0 || len(watched.keys) > 0
	for _, q := range t.queued {
		keys += q.cmd.keys.count(q.args)
		atOnce = atOnce || q.cmd.run != nil // such a command runs when it replies, and may change the connection
	}
	p.admit(keys, t.bytes)
	firstCall, firstKey := len(p.calls), len(p.keys)
	for _, q := range t.queued {
		p.addCall(q.cmd, q.args)
	}
	o := operation{task: task{keys: slices.Clip(p.keys[firstKey:])}, calls: slices.Clip(p.calls[firstCall:]), role: wholeTransaction}
	err := t.abortErr
	if err == nil {
		err = p.place(o, &watched)
	}
	if err != nil {
		p.ops = append(p.ops, operation{role: wholeTransaction, done: true, err: err})
	}
	if atOnce {
		p.execute()
	}
}

// place adds a transaction to the pipeline as a whole or in parts, or returns why it is refused.
func (p *pipeline) place(o operation, watched *watchedKeys) error {
	if err := p.open(); err != nil {
		return err
	}
	if len(o.keys) > 0 && !sameTag(p.bucket, o.keys) {
		switch mode := p.c.s.cfg.Multi; {
		case len(watched.keys) == 0 && mode == MultiBatch && isBatch(o.calls):
			return p.divide(o.calls)
		case len(watched.keys) == 0 && mode == MultiEach:
			if err := p.divide(o.calls); err == nil || !sameSlot(p.bucket, o.keys) {
				return err
			}
		case sameSlot(p.bucket, o.keys):
		case len(watched.keys) > 0 && mode != MultiAtomic:
			return p.c.refuseTransaction(errTxWatch, o.calls)
		default:
			return p.c.refuseTransaction(errTxSlots, o.calls)
		}
	}
	for _, w := range watched.keys {
		if w.db != p.c.db {
			return errDatabases
		}
		watched.changed = watched.changed || w.replacedBy(p.bucket)
		o.keys = append(o.keys, w.key)
	}
	switch {
	case len(watched.keys) > 0 && !sameSlot(p.bucket, o.keys):
		return p.c.refuseTransaction(errWatchSlots, o.calls)
	case watched.changed:
		return values.ErrWatched
	}
	o.watched = watched.keys
	p.ops = append(p.ops, o)
	return nil
}

// isBatch reports whether a transaction only reads, or only sets, deletes and expires keys unconditionally. Libraries
// send such transactions instead of MGET and MSET.
func isBatch(calls []call) bool {
	reads, changes := false, false
	for i := range calls {
		switch c := &calls[i]; {
		case c.cmd.keys == noKey:
		case !c.cmd.writes:
			reads = true
		case c.cmd.batched == nil || !c.cmd.batched(c.args):
			return false
		default:
			changes = true
		}
	}
	return !reads || !changes
}

// refuseTransaction counts and logs a transaction whose keys are in several slots, because libraries often hide the
// error. The log has no keys, which may be secrets.
func (c *conn) refuseTransaction(err error, calls []call) error {
	total := c.s.counts.refusedTransactions.Add(1)
	if c.s.cfg.CountRefusal != nil {
		c.s.cfg.CountRefusal()
	}
	c.s.refusals.Do(func() {
		var names []string
		for i := range calls {
			if !slices.Contains(names, calls[i].cmd.name) {
				names = append(names, calls[i].cmd.name)
			}
		}
		c.s.cfg.Logger.Warn("refused a Redis transaction whose keys are in several slots", "client", c.raw.RemoteAddr().String(),
			"commands", strings.Join(names, " "), "total", total, "told", err.Error())
	})
	return err
}

// answerTransaction replies to a committed transaction, and runs its commands that use no pairs.
func (c *conn) answerTransaction(calls []call) {
	c.out.Array(len(calls))
	for i := range calls {
		if one := &calls[i]; one.cmd.run == nil {
			c.sendAnswer(one.reply)
		} else if err := one.cmd.run(c, one.args); err != nil {
			c.out.Fail(err)
		}
	}
}
