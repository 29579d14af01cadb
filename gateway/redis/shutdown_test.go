package redis_test

import (
	"context"
	"io"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/manykv/manykv/gateway/redis"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
)

// shutDown begins to shut a server down, and returns a function that waits for the end.
func shutDown(ctx context.Context, t *testing.T, s *redis.Server) (wait func()) {
	var done sync.WaitGroup
	done.Go(func() {
		if err := s.Shutdown(ctx); err != nil {
			t.Error(err)
		}
	})
	testkit.Eventually(t, func() string {
		if !s.Draining() {
			return "the server is not stopping"
		}
		return ""
	})
	t.Cleanup(done.Wait)
	return done.Wait
}

// blockedWrite starts a server with a connection whose write has begun, and continues when proceed is called.
func blockedWrite(t *testing.T, commands string) (s *redis.Server, w *wire, m *memoryStore, proceed func()) {
	m = newMemoryStore()
	begun, blocked := make(chan struct{}), make(chan struct{})
	begin := sync.OnceFunc(func() { close(begun) })
	m.before = func([]kv.Change) error {
		begin()
		<-blocked
		return nil
	}
	cfg := redis.Config{Store: m.store()}
	cfg.SetQuietTime(400 * time.Millisecond) // for a busy machine
	s = serve(t, cfg)
	w = dial(t, s.Addr().String())
	w.send(commands)
	<-begun
	return s, w, m, func() { close(blocked) }
}

// closedCleanly expects the end of the stream, rather than a reset or more replies.
func (w *wire) closedCleanly() {
	w.t.Helper()
	if rest, err := io.ReadAll(w.in); err != nil || len(rest) > 0 {
		w.t.Errorf("got %.100q and %v, want the end of the stream", rest, err)
	}
}

func TestShutdownFinishesPipelinesAndTransactions(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s, w, m, proceed := blockedWrite(t, "append a x\r\n")
		idle := dial(t, s.Addr().String())
		idle.expect("ping\r\n", "+PONG")
		wait := shutDown(t.Context(), t, s)
		idle.closedCleanly()
		w.send("append a y\r\nmulti\r\nappend a z\r\nexec\r\n") // the rest of the pipeline
		proceed()
		w.expect("", ":1", ":2", "+OK", "+QUEUED", "*1\r\n:3")
		w.closedCleanly()
		w.send("append a late\r\n")
		wait()
		if got := m.rows["a"].value; got != "xyz" {
			t.Errorf("got %q, want only the commands that were answered", got)
		}
	})
}

// Unread input must not reset the connection while a large reply is on its way.
// It runs in real time, because it is about the buffers of real sockets.
func TestShutdownDeliversRepliesToASlowReader(t *testing.T) {
	t.Parallel()
	value := strings.Repeat("x", 1<<20)
	s, w, _, proceed := blockedWrite(t, "append a x\r\n")
	w.send(encode("echo", value))
	shutDown(t.Context(), t, s)
	proceed()
	for range 30 { // empty lines get no reply
		time.Sleep(20 * time.Millisecond)
		w.send("\r\n")
	}
	w.expect("", ":1", "$1048576\r\n"+value)
	w.closedCleanly()
	testkit.Must(t, w.Close())
}

func TestShutdownServesTheCommandAfterAPing(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s, w, _, proceed := blockedWrite(t, "append a x\r\n")
		shutDown(t.Context(), t, s)
		w.send("ping\r\n")
		proceed()
		w.expect("", ":1", "+PONG")
		w.expect("append a y\r\n", ":2")
		w.closedCleanly()
	})
}

func TestShutdownRefusesTheLastCommandsOfNodeRedis(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s, w, m, proceed := blockedWrite(t, "client setinfo lib-name node-redis\r\nappend a x\r\n")
		wait := shutDown(t.Context(), t, s)
		w.send("append a y\r\n")
		proceed()
		w.expect("", "+OK", ":1", ":2")
		w.expect("append a z\r\n", "-TRYAGAIN the node is closing this connection; the command was not executed")
		w.closedCleanly()
		wait()
		if got := m.rows["a"].value; got != "xy" {
			t.Errorf("got %q, want xy", got)
		}
	})
}

func TestShutdownRefusesADeleteAfterARefusedScript(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		m := newMemoryStore()
		begun, stopping, scripts := make(chan struct{}), make(chan struct{}), 0
		m.before = func([]kv.Change) error {
			scripts++
			switch scripts {
			case 1:
				close(begun)
				<-stopping
			case 2:
				time.Sleep(redis.FinishTime + 100*time.Millisecond)
			}
			return nil
		}
		s := serve(t, redis.Config{Store: m.store(), TagOrder: true})
		w := dial(t, s.Addr().String())
		w.expect("set lock 1\r\n", "+OK")
		w.send(strings.Repeat("eval \"return redis.call('append', 'job', 'x')\" 0\r\n", 3) + "del lock\r\n")
		<-begun
		wait := shutDown(t.Context(), t, s)
		close(stopping)
		const refused = "-TRYAGAIN the node is closing this connection; the command was not executed"
		w.expect("", ":1", ":2", refused, refused)
		wait()
		if _, locked := m.rows["lock"]; !locked {
			t.Error("the lock was deleted, although the job is not done")
		}
	})
}

// Sentinel clients are held for a time that counts from the stop, so a slow command must not extend the pipeline's time.
func TestShutdownCountsThePipelinesTimeFromTheStop(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s, w, m, proceed := blockedWrite(t, strings.Repeat("eval \"return redis.call('append', 'job', 'x')\" 0\r\n", 2)) // without keys, they share no commit
		wait := shutDown(t.Context(), t, s)
		time.Sleep(redis.FinishTime + 100*time.Millisecond)
		proceed()
		w.expect("", ":1", "-TRYAGAIN the node is closing this connection; the command was not executed")
		wait()
		if got := m.rows["job"].value; got != "x" {
			t.Errorf("got %q, want only the first script's x", got)
		}
	})
}

func TestShutdownEndsWithItsContext(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		cfg := redis.Config{Store: newMemoryStore().store()}
		cfg.SetQuietTime(forever) // so that only the context can end the wait for the client
		s := serve(t, cfg)
		w := dial(t, s.Addr().String())
		w.expect("ping\r\n*2\r\n$4\r\necho", "+PONG") // a command that never ends
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		mustReturn(t, "Shutdown", func() error { return s.Shutdown(ctx) })
	})
}

// A client that learned of another master too early would close the connection with the write, and resend it.
func TestAStoppingSentinelAnswersAfterTheWrites(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s, w, _, proceed := blockedWrite(t, "append a x\r\n")
		subscriber := dial(t, s.Addr().String())
		subscriber.expect("subscribe +switch-master\r\n", "*3\r\n$9\r\nsubscribe\r\n$14\r\n+switch-master\r\n:1")
		shutDown(t.Context(), t, s)
		for _, held := range []*wire{subscriber, dial(t, s.Addr().String())} {
			testkit.Must(t, held.SetReadDeadline(time.Now().Add(200*time.Millisecond)))
			if _, err := held.in.Peek(1); err == nil || !strings.Contains(err.Error(), "timeout") {
				t.Errorf("got %v, want the connection to be held", err)
			}
		}
		proceed()
		w.expect("", ":1")
		testkit.Must(t, subscriber.SetReadDeadline(time.Now().Add(answerTime)))
		subscriber.closedCleanly()
	})
}
