package redis

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/manykv/manykv/gateway/redis/values"
	"github.com/manykv/manykv/internal/resp"
	"github.com/manykv/manykv/kv"
)

// What the server reports to Config.CountKey and Config.Audit.

// countKey counts a key of the selected database.
func (c *conn) countKey(key string, write bool, valueBytes int) {
	if count := c.s.cfg.CountKey; count != nil {
		count(c.client.user, c.s.cfg.Databases[c.db], key, write, valueBytes)
	}
}

// countCalls counts the keys of calls that have succeeded. It waits for that, because a call may be executed several times.
func (c *conn) countCalls(calls []call) {
	count, bucket := c.s.cfg.CountKey, c.s.cfg.Databases[c.db]
	if count == nil {
		return
	}
	for i := range calls {
		one := &calls[i]
		if one.script != nil {
			one.script.count()
			continue
		}
		for k, key := range one.keys {
			bytes := one.sizes[k]
			switch {
			case one.blind.Kind == values.SetsPairs:
				bytes = len(one.args[one.blind.First+2*k])
			case bytes == 0 && one.cmd.writes && one.cmd.family == "hash": // a changed hash has no size before it is committed
				bytes = size(one.args[2:])
			}
			count(c.client.user, bucket, key, one.cmd.writes, bytes)
		}
	}
}

// count counts each key of a script's last run once.
func (r *scriptRun) count() {
	for p := range r.used {
		r.c.countKey(p.Key, p.Changed(), len(p.State.Value))
	}
}

// connKey is the key of the *conn in the context of a command.
type connKey struct{}

// audit reports an action of the client whose command has the context ctx.
func audit(ctx context.Context, a kv.Action, err error) {
	c, ok := ctx.Value(connKey{}).(*conn)
	if ok && c.s.cfg.Audit != nil {
		a.User, a.Address, a.Interface = c.client.user, c.raw.RemoteAddr().String(), "redis"
		c.s.cfg.Audit(a, err)
	}
}

// auditFlush reports FLUSHDB or FLUSHALL.
func (c *conn) auditFlush(name string, began time.Time, err error) {
	a := kv.Action{Time: began, Name: name, Object: c.s.cfg.Databases[c.db]}
	if name == "flushall" {
		var writable []string
		for _, db := range c.s.cfg.sorted {
			if bucket, user := c.s.cfg.Databases[db], c.reader(); c.known() && (user == nil || user.May(kv.RoleWrite, bucket)) {
				writable = append(writable, bucket)
			}
		}
		a.Object, a.Detail = kv.AllBuckets, strings.Join(writable, " ")
	}
	if _, ours := err.(resp.Error); ours { //nolint:errorlint // one that wraps an error of the store has that one's class
		class := kv.ErrInvalid
		if errors.Is(err, errNoAuth) || errors.Is(err, resp.ErrLoading) {
			class = kv.ErrAccessDenied
		}
		err = fmt.Errorf("%w: %w", class, err)
	}
	audit(c.ctx, a, err)
}
