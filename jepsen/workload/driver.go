package workload

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"sync"

	"github.com/manykv/manykv/kv"
)

// driver is a process that makes calls with the TypeScript or Python client. clients/tests/README.md has the protocol.
// It is safe for concurrent use.
type driver struct {
	cmd   *exec.Cmd
	ended chan struct{} // closed when the output ends

	writing sync.Mutex // guards in
	in      io.WriteCloser

	mu       sync.Mutex // guards the fields below
	lastID   int
	handlers map[int]func(driverAnswer)
}

// object is a JSON object.
type object = map[string]any

type driverCall struct {
	ID      int    `json:"id"`
	Connect object `json:"connect"`
	Bucket  string `json:"bucket"`
	Method  string `json:"method"`
	Args    []any  `json:"args"`
	Options object `json:"options"`
}

type driverAnswer struct {
	ID     int
	Result json.RawMessage
	Error  *driverError
	Event  *struct {
		Type, Key string
		Entry     *driverEntry
	}
}

type driverEntry struct {
	Key     string
	Bytes   []byte
	Version uint64
}

type driverError struct {
	Code, Message    string
	Applied, Unknown []string
	NotApplied       []string `json:"not_applied"`
}

func (e *driverError) Error() string { return e.Code + ": " + e.Message }

// Unwrap returns nil for a code that no fault explains.
func (e *driverError) Unwrap() error {
	return map[string]error{
		"unknown": kv.ErrUnknown, "unavailable": kv.ErrUnavailable, "busy": kv.ErrBusy, "conflict": kv.ErrConflict, "no-space": kv.ErrNoSpace,
	}[e.Code]
}

func startDriver(cmd *exec.Cmd) (*driver, error) {
	in, inErr := cmd.StdinPipe()
	out, outErr := cmd.StdoutPipe()
	if err := errors.Join(inErr, outErr); err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	d := &driver{cmd: cmd, in: in, ended: make(chan struct{}), handlers: make(map[int]func(driverAnswer))}
	go d.read(out)
	return d, nil
}

func (d *driver) read(out io.Reader) {
	defer close(d.ended)
	for answers := json.NewDecoder(out); ; {
		var a driverAnswer
		if answers.Decode(&a) != nil {
			return
		}

		d.mu.Lock()
		handle := d.handlers[a.ID]
		if a.Event == nil {
			delete(d.handlers, a.ID)
		}
		d.mu.Unlock()
		handle(a)
	}
}

// start sends a call. handle gets its answers one at a time, and must not block.
func (d *driver) start(call driverCall, handle func(driverAnswer)) error {
	d.mu.Lock()
	d.lastID++
	call.ID = d.lastID
	d.handlers[call.ID] = handle
	d.mu.Unlock()

	d.writing.Lock()
	defer d.writing.Unlock()
	return json.NewEncoder(d.in).Encode(call)
}

// call makes a call, and decodes its result unless that is nil.
func (d *driver) call(ctx context.Context, call driverCall, result any) error {
	answered := make(chan driverAnswer, 1)
	if err := d.start(call, func(a driverAnswer) { answered <- a }); err != nil {
		return err
	}
	select {
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-d.ended:
		return fmt.Errorf("%v has ended: see its log", d.cmd.Args)
	case a := <-answered:
		if a.Error != nil {
			return a.Error
		}
		if result == nil {
			return nil
		}
		return json.Unmarshal(a.Result, result)
	}
}

// close kills the process, and waits until no handler runs.
func (d *driver) close() {
	_ = d.cmd.Process.Kill() // if it has ended, its calls have reported that
	<-d.ended
	_ = d.cmd.Wait() // reports the kill
}
