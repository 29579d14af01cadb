package netfault

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/manykv/manykv/internal/testkit"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// moment is how long the tests watch for something that must not happen.
const moment = 50 * time.Millisecond

func connect(t *testing.T) (l *Link, near, far net.Conn) {
	l = NewLink()
	t.Cleanup(l.Close)
	listener, err := listenTCP()
	testkit.Must(t, err)
	near, err = l.Dial(t.Context(), listener.Addr().String())
	testkit.Must(t, err)
	far, err = listener.Accept()
	testkit.Must(t, err)
	t.Cleanup(func() { _ = errors.Join(listener.Close(), near.Close(), far.Close()) })
	return l, near, far
}

func TestACutHoldsBytesBack(t *testing.T) {
	l, near, far := connect(t)
	l.Set(Condition{Cut: true})
	_, err := far.Write([]byte("x"))
	testkit.Must(t, errors.Join(err, near.SetReadDeadline(time.Now().Add(moment))))
	if _, err := near.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatalf("read: %v, want a timeout", err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), moment)
	defer cancel()
	if _, err := l.Dial(ctx, far.LocalAddr().String()); !errors.Is(err, context.DeadlineExceeded) {
		t.Fatalf("dial: %v, want a timeout", err)
	}
	l.Set(Condition{})
	testkit.Must(t, errors.Join(far.Close(), near.SetReadDeadline(time.Time{})))
	if got, err := io.ReadAll(near); string(got) != "x" {
		t.Errorf("got %q, %v, want x", got, err)
	}
}

func TestClosingDuringACutLosesBytes(t *testing.T) {
	l, near, far := connect(t)
	l.Set(Condition{Cut: true})
	_, err := near.Write([]byte("x"))
	testkit.Must(t, errors.Join(err, near.Close()))
	if got, _ := io.ReadAll(far); len(got) > 0 {
		t.Errorf("got %q, want nothing", got)
	}
}

func TestASlowLinkDeliversMoreThanItHolds(t *testing.T) {
	l, near, far := connect(t)
	l.Set(Condition{Delay: moment})
	want := bytes.Repeat([]byte("abc"), maxChunks*chunkBytes)
	began := time.Now()
	go func() {
		_, _ = near.Write(want) // the reader notices a failure
		_ = near.Close()
	}()
	got, err := io.ReadAll(far)
	if took := time.Since(began); !bytes.Equal(got, want) || took < moment {
		t.Errorf("got %d bytes in %v, %v, want %d in at least %v", len(got), took, err, len(want), moment)
	}
}
