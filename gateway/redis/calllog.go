package redis

import (
	"time"

	"github.com/manykv/manykv/coordinator/calllog"
)

// logCalls logs the commands of a pipeline if they were slow, or one was refused.
func (p *pipeline) logCalls(began time.Time) {
	took, c := time.Since(began), p.c
	var refusal error
	calls, keys := p.calls, p.keys
	for i := range p.ops {
		if o := &p.ops[i]; calllog.IsRefusal(o.err) && len(o.calls) > 0 {
			refusal, calls, keys = o.err, o.calls, o.keys
			break
		}
	}
	if len(calls) == 0 || !c.s.cfg.Calls.Wants(c.ctx, took, refusal != nil) {
		return
	}
	call := c.describe(calls[0].cmd, took, refusal)
	call.Shards = calllog.ShardsOf(c.s.cfg.Store.Map(), p.bucket, keys)
	c.s.cfg.Calls.Write(c.ctx, call, "commands", len(p.calls), "keys", len(p.keys))
}

// logCommand logs a command outside a pipeline if it was slow or refused.
func (c *conn) logCommand(cmd *command, took time.Duration, err error) {
	if !calllog.IsRefusal(err) {
		err = nil // it may quote the command
	}
	if c.s.cfg.Calls.Wants(c.ctx, took, err != nil) {
		c.s.cfg.Calls.Write(c.ctx, c.describe(cmd, took, err))
	}
}

func (c *conn) describe(cmd *command, took time.Duration, err error) calllog.Call {
	return calllog.Call{
		Operation: cmd.name, Bucket: c.s.cfg.Databases[c.db], User: c.client.user, Address: c.raw.RemoteAddr().String(), Took: took, Err: err,
	}
}
