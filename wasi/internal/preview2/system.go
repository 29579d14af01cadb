package preview2

import (
	"context"
	"io"
	"log/slog"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/tetratelabs/wazero/api"

	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/wasi/internal/canon"
)

// Config determines what a guest can access.
type Config struct {
	// Running returns the context of the guest's current call. Writes to Stdout and Stderr must end with it. Reads may
	// continue, and their bytes are lost.
	Running        func() context.Context
	Args, Env      []string // Env has "NAME=value"
	Stdin          io.Reader
	Stdout, Stderr io.Writer
	Dirs           []Dir
	// HTTP returns the transport for requests to a host, or nil if the guest may not send any.
	HTTP func(host string) http.RoundTripper
	// Log receives the messages of wasi:logging; nil discards them. An error stops the guest.
	Log func(level slog.Level, context, message string) error
	// Settings are the keys and values of wasi:config and of Spin's variables.
	Settings map[string]string
	// LimitReached is called with each limit that makes a call fail without stopping the guest; it may be nil.
	LimitReached func(limit string)
}

// System has the state of one guest in the host.
type System struct {
	cfg            Config
	stdin          *input
	stdout, stderr *output
	began          time.Time // when the monotonic clock was 0
	handles        canon.Handles
	fieldBytes     int             // size of the header fields that the guest keeps in the host
	earlyBytes     int             // size of buffered bodies whose messages are not sent yet
	requests       atomic.Int32    // number of the guest's current requests
	prefetched     atomic.Int64    // size of the response bodies that were read before the guest asked for them
	written        flusher         // the destination written to since the last flush; may be nil
	life           context.Context // ends with the guest; its requests end with it
	end            context.CancelFunc
	exchange       *exchange // the response to the latest incoming request; may be nil

	// woken makes a waiting guest check its pollables again. Any goroutine may raise it.
	woken wait.Flag
}

// New returns the state for a new guest.
func New(cfg Config) *System {
	s := &System{cfg: cfg, began: time.Now(), woken: wait.NewFlag()}
	s.life, s.end = context.WithCancel(context.Background())
	s.stdin = s.read(cfg.Stdin)
	s.stdout, s.stderr = &output{w: cfg.Stdout}, &output{w: cfg.Stderr}
	return s
}

// Close releases everything that the guest's handles hold.
func (s *System) Close() {
	s.end()
	s.handles.Close()
}

// HalfFull reports whether the guest's handles, or the header fields that they hold, have reached half of their limit.
func (s *System) HalfFull() bool { return s.handles.HalfFull() || s.fieldBytes >= maxFieldBytes/2 }

func (s *System) reached(limit string) {
	if s.cfg.LimitReached != nil {
		s.cfg.LimitReached(limit)
	}
}

// Stdin returns the guest's standard input for WASI preview 1. A guest may use both versions, and what one has read
// ahead must not be lost for the other.
func (s *System) Stdin() io.Reader { return s.stdin }

// Call serves a call. An error means that the guest must be stopped.
func (f *Function) Call(s *System, m api.Memory, allocate func(size, align uint32) (uint32, error), stack []uint64) error {
	return f.bound.Call(&canon.Guest{Memory: m, Allocate: allocate, Handles: &s.handles, Host: s}, stack)
}

// variant is a case of any variant, with its payload.
type variant = canon.Variant
