package redis

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/manykv/manykv/gateway/redis/lua"
	"github.com/manykv/manykv/gateway/redis/values"
	"github.com/manykv/manykv/internal/resp"
	"github.com/manykv/manykv/kv"
)

var scriptCommands = []command{
	{name: "eval", arity: -3, keys: scriptKeys, alone: true, act: checkKeyCount, summary: "Runs a Lua script on keys of one slot."},
	{name: "evalsha", arity: -3, keys: scriptKeys, alone: true, act: checkKeyCount, summary: "Runs a cached script, given the SHA-1 of its text."},
	{name: "eval_ro", arity: -3, keys: scriptKeys, alone: true, act: checkKeyCount, summary: "Runs a Lua script that only reads."},
	{name: "evalsha_ro", arity: -3, keys: scriptKeys, alone: true, act: checkKeyCount, summary: "Runs a cached script that only reads, given the SHA-1 of its text."},
	{name: "script", arity: -2, parts: []command{
		{name: "script|exists", arity: -3, run: scriptExists, summary: "Returns which scripts are cached."},
		{name: "script|flush", arity: -2, stores: true, writes: true, run: thenOK(scriptFlush), summary: "Removes all cached scripts from all nodes."},
		{name: "script|kill", arity: 2, run: scriptKill, summary: "Always fails: a script ends after 10 seconds, or when its client disconnects."},
		{name: "script|load", arity: 3, run: scriptLoad, summary: "Caches a script for EVALSHA, and returns its SHA-1."},
	}, summary: "A container for commands about scripts."},
}

const (
	errNoScript   = resp.Error("NOSCRIPT No matching script. Please use EVAL.")
	errKeyCount   = resp.Error("ERR Number of keys can't be greater than number of args")
	errKeyCount0  = resp.Error("ERR Number of keys can't be negative")
	errMayWrite   = resp.Error("ERR Can not execute a script with write flag using *_ro command.")
	errScriptSlot = resp.Error("ERR the keys of a script must share a slot: put the same {tag} in each, as in {user1}:name and {user1}:mail. Nothing was changed")
)

// checkKeyCount is all that the table has for EVAL and its variants: the pipeline runs the script (script_order.go).
func checkKeyCount(_ []*values.Pair, args [][]byte, _ *resp.Writer) error {
	n, ok := resp.ParseInteger(args[2])
	switch {
	case !ok:
		return values.ErrNotInteger
	case n > int64(len(args)-3):
		return errKeyCount
	case n < 0:
		return errKeyCount0
	}
	return nil
}

// newScriptRun finds the script of EVAL or one of its variants.
func (c *conn) newScriptRun(of *call) (*scriptRun, error) {
	if err := of.cmd.act(nil, of.args, nil); err != nil {
		return nil, err
	}
	find := c.s.scriptByText
	if strings.HasPrefix(of.cmd.name, "evalsha") {
		find = c.s.scriptBySHA
	}
	ctx, cancel := c.context()
	defer cancel()
	script, err := find(ctx, of.args[1])
	if err != nil {
		return nil, err
	}
	readOnly := strings.HasSuffix(of.cmd.name, "_ro")
	if readOnly && script.hasFlags && !script.readOnly {
		return nil, errMayWrite
	}
	args, n := of.args[3:], len(of.keys)
	r := &scriptRun{c: c, script: script, keys: args[:n], args: args[n:], readOnly: readOnly || script.readOnly, tracked: of.cached}
	r.declared, _ = distinct(of.keys)
	return r, nil
}

// atomically runs the script and commits its changes. It retries when another writer was faster.
func (r *scriptRun) atomically() error {
	ctx, cancel := r.c.context()
	defer cancel()
	ctx, listened := r.c.untilGone(ctx)
	defer listened()
	if err := r.c.s.atomically(ctx, r.bucket, nil, r.declared, func(v *values.View) bool { return r.run(ctx, v) }); err != nil {
		return err
	}
	return scriptFailure(r.ended)
}

// sendAnswer adds a complete reply. A large reply is sent immediately, while its memory is reserved.
func (c *conn) sendAnswer(answer []byte) {
	if len(answer) == 0 { // most replies are already in the buffer
		return
	}
	c.out.Spill = c.spiller
	c.out.Raw(answer)
	c.out.Spill = nil
}

// scriptFailure describes why a script was interrupted. It returns nil if the script completed.
func scriptFailure(err error) error {
	limit, ok := errors.AsType[*lua.LimitError](err)
	switch {
	case errors.Is(err, lua.ErrReserved), errors.Is(err, lua.ErrBusy):
		return resp.Error("TRYAGAIN " + err.Error() + "; nothing was changed")
	case errors.Is(err, context.DeadlineExceeded):
		return resp.Error("TRYAGAIN the script did not end in time; nothing was changed")
	case !ok:
		return err
	case limit.Limit == "time": // the node may have been busy
		return resp.Error("TRYAGAIN " + limit.Error() + "; nothing was changed")
	}
	return resp.Error("ERR " + limit.Error() + "; nothing was changed")
}

// scriptRun is one call of a script. The script may run several times, until no other writer was faster.
type scriptRun struct {
	c          *conn
	bucket     uint64
	script     *cachedScript
	keys, args [][]byte
	declared   []string // stored forms of the keys named in the call
	readOnly   bool
	tracked    bool  // the client is notified when keys that the script reads change
	oneTag     bool  // it is ordered by the tag of the declared keys, so it must not use another
	step       *step // the step that it shares with other operations; nil if it runs alone

	view    *values.View
	pairs   map[string]*values.Pair // the view's pairs by key
	bytes   int                     // size of the arguments of write commands
	answer  []byte
	ended   error     // why the script was interrupted
	written []string  // keys written in any run
	deletes bool      // a run has called a command that deletes
	now     time.Time // for the script: the same when it runs again

	// reads has what the script has read so far, in order. It does not wait for the store: if it wants more, it ends,
	// and runs again from the beginning when that is there.
	reads   []scriptRead
	used    int      // how many reads the current run has used
	missing []string // the keys that it has ended for

	reserved int // bytes of large values reserved in the node's budget
}

// scriptRead has the items of some keys as of one moment.
type scriptRead struct {
	keys  []string
	items []*kv.Item
}

// errUnread ends a script that needs a key.
var errUnread = errors.New("the script needs a key that was not read yet")

// reserve reserves memory for large values. It returns false if there is too little.
func (r *scriptRun) reserve(bytes int) bool {
	taken := r.c.s.answers.Take(int64(bytes))
	if taken {
		r.reserved += bytes
	}
	return taken
}

// release releases all but the first bytes reserved.
func (r *scriptRun) release(but int) {
	r.c.s.answers.Give(int64(r.reserved - but))
	r.reserved = but
}

// run runs the script on a view. It returns false if there is nothing to commit.
func (r *scriptRun) run(ctx context.Context, v *values.View) bool {
	r.release(0) // memory of the previous run
	r.view = v
	r.reads = nil
	r.now = time.Now()
	read := v.Read
	v.Read = r.recall
	if len(r.declared) > 0 && r.script.reads.Load() && sameSlot(r.bucket, r.declared) {
		r.missing = r.declared
	}
	unreserved := 0
	for {
		if r.missing != nil {
			v.Err = r.read(read, &unreserved)
			if v.Err != nil {
				return false
			}
		}
		reserved := r.reserved
		r.pairs = make(map[string]*values.Pair)
		r.once(ctx)
		if r.missing == nil {
			return r.ended == nil
		}
		r.release(reserved)
		v.Restart()
	}
}

// recall returns what was read before, in the same order.
func (r *scriptRun) recall(keys []string) ([]*kv.Item, error) {
	if r.used < len(r.reads) && slices.Equal(r.reads[r.used].keys, keys) {
		r.used++
		return r.reads[r.used-1].items, nil
	}
	r.reads, r.missing = r.reads[:r.used], keys
	return nil, errUnread
}

// read reads the missing keys.
func (r *scriptRun) read(read func(keys []string) ([]*kv.Item, error), unreserved *int) error {
	keys := r.missing
	r.missing = nil
	if r.tracked {
		r.c.remember(keys)
	}
	items, err := read(keys)
	if err != nil {
		return err
	}
	for i, item := range items {
		if item != nil {
			r.c.watch.found(keys[i])
			*unreserved += len(item.Value)
		}
	}
	if *unreserved > resp.KeptBuffer {
		if !r.reserve(*unreserved) {
			return scriptFailure(lua.ErrReserved)
		}
		*unreserved = 0
	}
	if slices.Equal(keys, r.declared) {
		r.script.reads.Store(true)
	}
	r.reads = append(r.reads, scriptRead{keys, items})
	return nil
}

// once runs the script on what was read so far.
func (r *scriptRun) once(ctx context.Context) {
	r.bytes = 0
	r.used = 0
	r.answer, r.ended = r.script.Run(ctx, lua.Run{
		Keys: r.keys, Args: r.args, Protocol: r.c.protocol(), Call: r.call, Allowed: r.allowed, Reserve: r.reserve,
		Limits: lua.Limits{Time: r.c.s.cfg.scriptTime},
		Log: func(level int, message string) {
			levels := []slog.Level{slog.LevelDebug, slog.LevelDebug, slog.LevelInfo, slog.LevelWarn}
			r.c.s.cfg.Logger.Log(ctx, levels[level], "message from a script", "message", message, "script", r.script.SHA())
		},
	})
}

// call runs a command of the script. A Go error ends the script, even if the script handles errors.
func (r *scriptRun) call(args [][]byte, protocol int) ([]byte, error) {
	// The values of one reply are counted, because a command can name a key many times.
	meter := &values.View{MaxBytes: int64(r.c.s.cfg.Limits.AnswerBytes)}
	out := resp.Writer{V3: protocol == 3, Keep: meter.Keep}
	cmd, err := r.c.s.table.find(args)
	switch {
	case cmd == nil || cmd.act == nil && cmd.name != "time" || cmd.keys == scriptKeys:
		return nil, resp.Error("ERR '" + values.Clip(args[0], 128) + "' is not supported in scripts: only commands on strings and hashes are. Nothing was changed")
	case err != nil, cmd.unpaired(args):
		err = resp.Error("ERR Wrong number of args calling Redis command from script")
	case cmd.writes && r.readOnly:
		err = resp.Error("ERR Write commands are not allowed from read-only scripts.")
	default:
		err = r.c.permit(cmd)
	}
	if err != nil {
		r.c.fail(&out, err)
		return out.Buf, nil
	}
	if cmd.act == nil {
		out.Value(unixTime(r.now))
		return out.Buf, nil
	}
	pairs, err := r.use(cmd, args)
	if err != nil {
		return nil, err
	}
	err = cmd.act(pairs, args, &out)
	r.view.KeepEdits(pairs)
	if err := cmp.Or(r.view.Err, meter.Err); err != nil {
		return nil, err
	}
	if err != nil {
		out.Buf = nil
		out.Fail(err)
	}
	return out.Buf, nil
}

// use adds the pairs of a command to the view, and returns them.
func (r *scriptRun) use(cmd *command, args [][]byte) ([]*values.Pair, error) {
	keys := r.c.s.appendKeys(nil, cmd.keys.of(args), cmd.keys.step)
	if len(keys) == 0 {
		return nil, nil
	}
	if cmd.writes {
		r.bytes += size(args)
		r.deletes = r.deletes || cmd.deletes
		if r.c.caching.on {
			r.written = append(r.written, keys...)
		}
	}
	if len(r.pairs) == 0 {
		for _, key := range r.declared { // so that one read returns all of them
			if sameSlot(r.bucket, []string{keys[0], key}) {
				r.add(key)
			}
		}
	}
	pairs := make([]*values.Pair, len(keys))
	for i, key := range keys {
		switch {
		case r.pairs[key] != nil:
		case r.step != nil:
			return nil, errUnread
		case !sameSlot(r.bucket, []string{keys[0], key}),
			len(r.view.Pairs) > 0 && !sameSlot(r.bucket, []string{r.view.Pairs[0].Key, key}),
			r.oneTag && !sameTag(r.bucket, []string{r.declared[0], key}):
			return nil, errScriptSlot
		default:
			r.add(key)
		}
		pairs[i] = r.pairs[key]
	}
	if limits := &r.c.s.cfg.Limits; len(r.view.Pairs) > limits.BatchKeys || r.bytes > limits.BatchBytes {
		return nil, resp.Error("ERR too large: a script uses more keys, or writes more bytes, than a batch may have. Nothing was changed")
	}
	return pairs, nil
}

func (r *scriptRun) add(key string) {
	p := &values.Pair{Key: key, View: r.view}
	r.view.Pairs = append(r.view.Pairs, p)
	r.pairs[key] = p
}

// allowed implements redis.acl_check_cmd.
func (r *scriptRun) allowed(args [][]byte) (allowed, exists bool) {
	cmd, err := r.c.s.table.find(args)
	return err == nil && r.c.permit(cmd) == nil, cmd != nil
}
