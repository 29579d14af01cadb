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
	in      *Instance
	ctx     context.Context
	adapter api.Module // the caller
	args    []uint64   // invalid once the number of blocks has overwritten them
	answer  answer
	keys    uint64 // keys that a listing has returned
	phase   phase
	spin    bool // the function belongs to Spin's own interface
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

type instanceKey struct{}

// instanceOf returns the instance whose call ctx belongs to.
func instanceOf(ctx context.Context) *Instance {
	in, _ := ctx.Value(instanceKey{}).(*Instance)
	return in
}

var errReentered = errors.New("cabi_realloc called it")

// serve returns the host's side of functions[i], which returns the number of blocks. A
// trap is a panic in wazero.
func (h *Host) serve(i int) api.GoModuleFunc {
	f := &functions[i]
	stats, params, spin := h.cfg.Stats, len(f.params()), f.of(spinStore)
	return func(ctx context.Context, adapter api.Module, stack []uint64) {
		var began time.Time
		if stats != nil {
			began = time.Now()
		}
		c := &instanceOf(ctx).call
		if c.phase != outside {
			panic(&Trap{f.label(), errReentered})
		}
		c.ctx, c.adapter, c.args, c.keys, c.phase, c.spin = ctx, adapter, stack[:params], 0, inside, spin
		err := c.answer.begin(c, f.area)
		if err == nil {
			err = f.do(c)
		}
		if err == nil && f.area.size > 0 {
			err = c.request(&c.answer)
		}
		if err != nil {
			panic(&Trap{f.label(), err}) // the instance is never used again
		}
		if stats != nil {
			stats.add(i, f.count(c), time.Since(began))
		}
		c.settle(f, stack)
	}
}

// settle returns the number of blocks to the adapter. If it is 0, the adapter does not
// call finish.
func (c *call) settle(f *function, stack []uint64) {
	c.phase = outside
	if f.area.size == 0 {
		return
	}
	if n := len(c.answer.blocks); n > 0 {
		stack[0], c.phase = uint64(n), allocating
		return
	}
	stack[0] = 0
	c.in.memory.Write(c.answer.ret, c.answer.image) // begin has checked the address
}

// serveFinish fills the blocks that the guest has allocated.
func serveFinish(ctx context.Context, _ api.Module, _ []uint64) {
	c := &instanceOf(ctx).call
	if c.phase != allocating {
		panic(&Trap{finishName, errors.New("there is no answer to finish")})
	}
	if err := c.finish(&c.answer); err != nil {
		panic(&Trap{"cabi_realloc", err})
	}
	c.phase = outside
	c.answer.release()
}
