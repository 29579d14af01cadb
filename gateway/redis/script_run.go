package redis

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/manykv/manykv/gateway/redis/lua"
	"github.com/manykv/manykv/gateway/redis/values"
	"github.com/manykv/manykv/internal/resp"
)

var scriptCommands = []command{
	{name: "eval", arity: -3, keys: scriptKeys, act: checkKeyCount, summary: "Runs a Lua script atomically."},
	{name: "evalsha", arity: -3, keys: scriptKeys, act: checkKeyCount, summary: "Runs a cached script, given the SHA-1 of its text."},
	{name: "eval_ro", arity: -3, keys: scriptKeys, act: checkKeyCount, summary: "Runs a Lua script that only reads."},
	{name: "evalsha_ro", arity: -3, keys: scriptKeys, act: checkKeyCount, summary: "Runs a cached script that only reads, given the SHA-1 of its text."},
	{name: "script", arity: -2, parts: []command{
		{name: "script|exists", arity: -3, run: scriptExists, summary: "Returns which scripts are cached."},
		{name: "script|flush", arity: -2, stores: true, writes: true, run: thenOK(scriptFlush), summary: "Removes all cached scripts from all nodes."},
		{name: "script|kill", arity: 2, run: scriptKill, summary: "Always fails: a script ends after 10 seconds, or when its client disconnects."},
		{name: "script|load", arity: 3, run: scriptLoad, summary: "Caches a script for EVALSHA, and returns its SHA-1."},
	}, summary: "A container for commands about scripts."},
}

const (
	errNoScript  = resp.Error("NOSCRIPT No matching script. Please use EVAL.")
	errKeyCount  = resp.Error("ERR Number of keys can't be greater than number of args")
	errKeyCount0 = resp.Error("ERR Number of keys can't be negative")
	errMayWrite  = resp.Error("ERR Can not execute a script with write flag using *_ro command.")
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
	return &scriptRun{c: c, script: script, keys: args[:n], args: args[n:], readOnly: readOnly || script.readOnly, seed: rand.Uint64()}, nil
}

func hasScript(calls []call) bool {
	return slices.ContainsFunc(calls, func(c call) bool { return c.script != nil })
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
	script     *cachedScript
	keys, args [][]byte
	readOnly   bool
	seed       uint64   // the seed of math.random, so that a script chooses the same keys when it runs again
	step       *step    // the step that it shares with other operations; nil if it runs alone
	written    []string // keys written in any run

	// These belong to the last run.
	on    *scriptView
	used  map[*values.Pair]struct{}
	bytes int   // size of the arguments of write commands
	ended error // why the script was interrupted
}

// once runs the script on what was read so far, and returns its reply.
func (r *scriptRun) once(ctx context.Context, on *scriptView) (reply []byte) {
	r.on, r.used, r.bytes = on, make(map[*values.Pair]struct{}), 0
	reply, r.ended = r.script.Run(ctx, lua.Run{
		Keys: r.keys, Args: r.args, Protocol: r.c.protocol(), Call: r.call, Allowed: r.allowed, Reserve: on.reserve, Seed: r.seed,
		Limits: lua.Limits{Time: r.c.s.cfg.scriptTime},
		Log: func(level int, message string) {
			levels := []slog.Level{slog.LevelDebug, slog.LevelDebug, slog.LevelInfo, slog.LevelWarn}
			r.c.s.cfg.Logger.Log(ctx, levels[level], "message from a script", "message", message, "script", r.script.SHA())
		},
	})
	return reply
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
		out.Value(unixTime(r.on.now))
		return out.Buf, nil
	}
	pairs, err := r.use(cmd, args)
	if err != nil {
		return nil, err
	}
	err = cmd.act(pairs, args, &out)
	r.on.view.KeepEdits(pairs)
	if err := cmp.Or(r.on.view.Err, meter.Err); err != nil {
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
		if r.c.caching.on {
			r.written = append(r.written, keys...)
		}
	}
	pairs, err := r.on.pairsOf(keys)
	if err != nil {
		return nil, err
	}
	for _, p := range pairs {
		r.used[p] = struct{}{}
	}
	if limits := &r.c.s.cfg.Limits; len(r.used) > limits.BatchKeys || r.bytes > limits.BatchBytes {
		return nil, resp.Error("ERR too large: a script uses more keys, or writes more bytes, than a batch may have. Nothing was changed")
	}
	return pairs, nil
}

// allowed implements redis.acl_check_cmd.
func (r *scriptRun) allowed(args [][]byte) (allowed, exists bool) {
	cmd, err := r.c.s.table.find(args)
	return err == nil && r.c.permit(cmd) == nil, cmd != nil
}
