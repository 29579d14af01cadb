package transport

import (
	"context"
	"errors"
	"io"
	"net"
	"sync"
	"testing"
	"time"
)

// delayed forwards TCP connections to an address, and the first bytes of each only after a delay, as a process does that rarely
// gets to run.
func delayed(t *testing.T, to net.Addr, delay time.Duration) (addr string) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	var all sync.WaitGroup
	all.Go(func() {
		for {
			in, err := l.Accept()
			if err != nil {
				return
			}
			all.Go(func() {
				defer in.Close()
				time.Sleep(delay)
				out, err := net.Dial("tcp", to.String())
				if err != nil {
					return
				}
				defer out.Close()
				all.Go(func() {
					_, _ = io.Copy(out, in)
					_ = out.Close()
				})
				_, _ = io.Copy(in, out)
			})
		}
	})
	t.Cleanup(func() {
		must(t, l.Close())
		all.Wait()
	})
	return l.Addr().String()
}

// A peer on a busy machine needs more time for a connection than one attempt has.
func TestSlowPeerIsReached(t *testing.T) {
	w := newTown(t, "a")
	n1 := w.node("n1")
	w.setAddr("n1", delayed(t, n1.Addr(), dialWait*3/5)) // for the first connection, then for the others
	c := w.client("c1", func(c *Config) { c.Carrier = CarrierTCP })
	_, err := c.Call(testContext(t), "n1", 1, nil)
	must(t, err)
	if n := c.Stats().Dials; n < 2 {
		t.Error("the first attempt had enough time")
	}
}

// lateStream delivers a welcome just as the attempt ends.
type lateStream struct {
	stream
	endAttempt func()
}

func (s lateStream) Read(b []byte) (int, error) {
	s.endAttempt()
	welcome := streamCall.hello()
	return copy(b, welcome[:]), nil
}

func (lateStream) SetReadDeadline(time.Time) error { return nil }

// The end of an attempt makes the stream's reads fail, so calls must not be sent on it.
func TestWelcomeAtTheEndOfAnAttemptIsTooLate(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	if err := awaitWelcome(ctx, lateStream{endAttempt: cancel}, streamCall); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v, want %v", err, context.Canceled)
	}
}
