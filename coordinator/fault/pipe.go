package fault

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"sync"

	"github.com/manykv/manykv/sharding"
)

// request is a call between a parent and its child. Only a child sends an Encounter, and nothing else.
type request struct {
	Encounter *encounter `json:",omitempty"`

	// These replace the child's faults.
	State *State `json:",omitempty"`
	Loss  *loss  `json:",omitempty"`

	// Without a State, the request is for the leader of a shard. It asks for the shard's time, unless another field is set.
	Shard     sharding.Shard
	AdvanceTo uint64
	Deliver   int // the number of a loss
}

type reply struct {
	Lost bool
	Time uint64
	Err  string
}

// frame is a line of JSON with a request, or with the reply to one.
type frame struct {
	ID      uint64
	Request *request `json:",omitempty"`
	Reply   reply
}

var errPipeClosed = errors.New("the other process has ended")

// pipe carries calls in both directions. It is safe for concurrent use.
type pipe struct {
	closed chan struct{} // closed when serve returns

	writing sync.Mutex // guards out
	out     *json.Encoder

	mu      sync.Mutex // guards the fields below
	lastID  uint64
	waiting map[uint64]chan reply
}

func newPipe(w io.Writer) *pipe {
	return &pipe{closed: make(chan struct{}), out: json.NewEncoder(w), waiting: make(map[uint64]chan reply)}
}

// serve answers requests and passes on replies until r ends.
func (p *pipe) serve(r io.Reader, answer func(*request) reply) {
	defer close(p.closed)
	for frames := json.NewDecoder(r); ; {
		var f frame
		if frames.Decode(&f) != nil {
			return
		}

		respond := func() { _ = p.send(frame{ID: f.ID, Reply: answer(f.Request)}) } // after an error, r ends too
		switch {
		case f.Request == nil:
			p.mu.Lock()
			if caller := p.waiting[f.ID]; caller != nil {
				caller <- f.Reply
			}
			p.mu.Unlock()
		case f.Request.State != nil: // states must take effect in order
			respond()
		default:
			go respond()
		}
	}
}

func (p *pipe) send(f frame) error {
	p.writing.Lock()
	defer p.writing.Unlock()
	return p.out.Encode(f)
}

func (p *pipe) call(ctx context.Context, q request) (reply, error) {
	answered := make(chan reply, 1)
	p.mu.Lock()
	p.lastID++
	id := p.lastID
	p.waiting[id] = answered
	p.mu.Unlock()
	defer func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		delete(p.waiting, id)
	}()

	if p.send(frame{ID: id, Request: &q}) != nil {
		return reply{}, errPipeClosed
	}
	select {
	case r := <-answered:
		if r.Err != "" {
			return r, errors.New(r.Err)
		}
		return r, nil
	case <-p.closed:
		return reply{}, errPipeClosed
	case <-ctx.Done():
		return reply{}, context.Cause(ctx)
	}
}
