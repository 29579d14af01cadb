package redis

import "github.com/manykv/manykv/internal/resp"

// admission is the node's verdict on the commands that have arrived together.
type admission struct {
	asked   bool
	bytes   int
	refusal error
}

// admit waits until the node has processor time for a command, or returns the reply that refuses it. Commands that have
// arrived together share one verdict, so a pipeline still takes one round.
//
// Only commands on the database are refused, and a transaction only as a whole, by its EXEC. If MULTI, WATCH or SELECT
// were refused, the commands that the client has already sent would run with other guarantees than it expects.
func (c *conn) admit(cmd *command) error {
	exec := c.multi != nil && cmd.name == "exec"
	alone := c.multi == nil && (cmd.act != nil || cmd.stores)
	if !exec && !alone || c.s.cfg.Intake == nil || c.silent != answers { // a client without replies would miss the refusal
		return nil
	}
	if a := &c.admission; !a.asked {
		capacity, _, free := c.in.BufferUse()
		a.asked, a.bytes = true, capacity-free
		if exec {
			a.bytes = max(a.bytes, c.multi.bytes)
		}
		if err := c.s.cfg.Intake.Admit(c.ctx, int64(a.bytes)); err != nil {
			c.logCommand(cmd, 0, err)
			a.refusal = resp.Error("TRYAGAIN " + err.Error() + "; nothing was done")
		}
	}
	if exec && c.multi.abortErr == nil {
		c.multi.abortErr = c.admission.refusal
	}
	if exec {
		return nil
	}
	return c.admission.refusal
}
