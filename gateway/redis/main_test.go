package redis_test

import (
	"bufio"
	"cmp"
	"net"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/manykv/manykv/gateway/redis"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
)

func TestMain(m *testing.M) {
	// memberlist's Shutdown does not wait for a probe in progress, which ends with its time-out.
	goleak.VerifyTestMain(m, goleak.IgnoreAnyFunction("github.com/hashicorp/memberlist.(*Memberlist).probeNode"))
}

// serve starts a server on a free port. Its default time limits are long enough for a busy machine.
func serve(t testing.TB, cfg redis.Config) *redis.Server {
	t.Helper()
	cfg.Timeout = cmp.Or(cfg.Timeout, startTime)
	cfg.SetScriptTime(max(startTime, cfg.Timeout))
	s, err := redis.Open(cfg, virtual.Listen(t))
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, s.Close()) })
	return s
}

// forever is a time limit that no test outlasts. A wait with this limit can only end for another reason.
const forever = 24 * time.Hour

// mustReturn fails the test if a call fails or hangs.
func mustReturn(t *testing.T, name string, call func() error) {
	t.Helper()
	done := make(chan error, 1)
	go func() { done <- call() }()
	select {
	case err := <-done:
		testkit.Must(t, err)
	case <-time.After(testkit.Limit):
		t.Fatalf("%s hangs", name)
	}
}

// wire is a connection to which a test writes raw bytes.
type wire struct {
	t testing.TB
	net.Conn
	in *bufio.Reader
}

// answerTime is how long a test waits for a server after it has sent something.
const answerTime = testkit.Limit

func dial(t testing.TB, addr string) *wire {
	t.Helper()
	c, err := virtual.Dial(t.Context(), "tcp", addr)
	testkit.Must(t, err)
	t.Cleanup(func() { _ = c.Close() })
	testkit.Must(t, c.SetDeadline(time.Now().Add(answerTime)))
	return &wire{t, c, bufio.NewReader(c)}
}

// send sends bytes.
func (w *wire) send(text string) {
	w.t.Helper()
	testkit.Must(w.t, w.SetDeadline(time.Now().Add(answerTime)))
	_, err := w.Write([]byte(text))
	testkit.Must(w.t, err)
}

// answer reads one reply as raw bytes.
func (w *wire) answer() string {
	w.t.Helper()
	text, err := readAnswer(w.in)
	testkit.Must(w.t, err)
	return text
}
