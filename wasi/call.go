package wasi

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/tetratelabs/wazero/api"

	"github.com/manykv/manykv/kv"
)

// call is a call from a guest. An instance makes one call at a time, so it reuses a
// single call.
type call struct {
	in       *Instance
	function *function
	ctx      context.Context
	adapter  api.Module // the caller
	args     []uint64   // a view of wazero's stack, invalid once returnBlockCount has written the result there
	answer   answer
	keys     uint64 // keys that the call passes, or that a listing returns, for Stats
	phase    phase
}

// phase is the state of a call.
type phase uint8

const (
	outside    phase = iota // no call
	inside                  // the host's function runs
	allocating              // the guest's cabi_realloc runs: it may call nothing
)

func (c *call) limits() kv.Limits { return c.in.guest.host.cfg.Limits }

// Trap is returned if a guest was stopped because it violated the canonical ABI.
type Trap struct {
	Function string // the function called, as in wasi:keyvalue's WIT
	Reason   error
}

func (t *Trap) Error() string {
	return fmt.Sprintf("the guest broke the interface in %s: %v", t.Function, t.Reason)
}

func (t *Trap) Unwrap() error { return t.Reason }

// trap stops the guest unless err is nil. In wazero, a trap is a panic; the instance is never used again.
func (c *call) trap(err error) {
	if err != nil {
		panic(&Trap{c.function.label(), err})
	}
}

type instanceKey struct{}

// instanceOf returns the instance whose call ctx belongs to.
func instanceOf(ctx context.Context) *Instance {
	in, _ := ctx.Value(instanceKey{}).(*Instance)
	return in
}

var errReentered = errors.New("cabi_realloc called it")

// serve returns the host's side of functions[i], which returns the number of blocks.
func (h *Host) serve(i int) api.GoModuleFunc {
	f := &functions[i]
	stats, params := h.cfg.Stats, len(f.params())
	return func(ctx context.Context, adapter api.Module, stack []uint64) {
		var began time.Time
		if stats != nil {
			began = time.Now()
		}
		c := &instanceOf(ctx).call
		if c.phase != outside {
			panic(&Trap{f.label(), errReentered})
		}
		c.function = f
		c.ctx = ctx
		c.adapter = adapter
		c.args = stack[:params]
		c.keys = 0
		c.phase = inside
		c.trap(c.begin())
		if err := f.do(c); err != nil {
			c.refuse(int(f.area.align), err) // a result's payload follows its aligned tag
		}
		if len(c.answer.blocks) > 0 {
			c.trap(c.request())
		}
		if stats != nil {
			stats.add(i, c.keys, time.Since(began))
		}
		c.returnBlockCount(stack)
	}
}

// returnBlockCount returns the number of blocks to the adapter. If it is 0, the adapter does not
// call finish.
func (c *call) returnBlockCount(stack []uint64) {
	c.phase = outside
	switch n := len(c.answer.blocks); {
	case n > 0:
		stack[0], c.phase = uint64(n), allocating
	case c.function.area.size > 0:
		stack[0] = 0
		c.in.memory.Write(c.answer.ret, c.answer.image) // begin has checked the address
	}
}

// serveFinish fills the blocks that the guest has allocated.
func serveFinish(ctx context.Context, _ api.Module, _ []uint64) {
	c := &instanceOf(ctx).call
	if c.phase != allocating {
		panic(&Trap{finishName, errors.New("there is no answer to finish")})
	}
	if err := c.finish(); err != nil {
		panic(&Trap{"cabi_realloc", err})
	}
	c.phase = outside
	c.answer.release()
}
