package redis_test

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/gateway/redis"
	"github.com/manykv/manykv/internal/memory"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
)

// expect sends bytes and compares the replies.
func (w *wire) expect(send string, answers ...string) {
	w.t.Helper()
	w.send(send)
	for _, want := range answers {
		if got := w.answer(); got != want+"\r\n" {
			w.t.Fatalf("%.100q: got %.200q, want %.200q", send, got, want)
		}
	}
}

// ended waits for the server to close the connection.
func (w *wire) ended() {
	w.t.Helper()
	if rest, err := io.ReadAll(w.in); len(rest) > 0 || err != nil && !errors.Is(err, net.ErrClosed) && !strings.Contains(err.Error(), "reset") {
		w.t.Errorf("the connection goes on: %q, %v", rest, err)
	}
}

// TestConcurrentChanges: concurrent read-modify-write is exact. No append or transaction is lost or applied twice.
func TestConcurrentChanges(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		addr := serve(t, redis.Config{Store: newMemoryStore().store()}).Addr().String()
		const clients, rounds = 8, 50
		var all sync.WaitGroup
		for range clients {
			w := dial(t, addr)
			all.Go(func() {
				for range rounds {
					w.send(encode("append", "{x}a", "x"))
					w.answer()
					for done := false; !done; { // optimistic locking, as in Spin
						w.send("watch {x}n\r\nget {x}n\r\n")
						w.answer()
						var n int
						_, _ = fmt.Sscanf(w.answer(), "$%d\r\n%d", new(int), &n)
						w.send(fmt.Sprintf("multi\r\nset {x}n %d\r\nexec\r\n", n+1))
						w.answer()
						w.answer()
						done = w.answer() != "*-1\r\n"
					}
				}
			})
		}
		all.Wait()
		dial(t, addr).expect("strlen {x}a\r\nget {x}n\r\n", fmt.Sprintf(":%d", clients*rounds), fmt.Sprintf("$3\r\n%d", clients*rounds))
	})
}

// TestLongPipelines: a client may send a whole long pipeline before it reads any reply.
func TestLongPipelines(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		w := dial(t, serve(t, redis.Config{Store: newMemoryStore().store()}).Addr().String())
		value := strings.Repeat("x", 100_000)
		const n = 200 // 20 MB, more than the system's buffers
		w.send(strings.Repeat(encode("echo", value), n))
		for range n {
			if got := w.answer(); len(got) != len(value)+len("$100000\r\n\r\n") {
				t.Fatalf("an answer of %d bytes", len(got))
			}
		}
	})
}

// What a large database does not answer at once: values of several pieces, and answers of many of them.
func TestLargeValues(t *testing.T) {
	testkit.SkipIfShort(t)
	virtual.Run(t, func(t *testing.T) {
		w := dial(t, serve(t, redis.Config{Store: node(t)}).Addr().String())
		value := strings.Repeat("x", 1<<20)
		w.expect(encode("set", "{a}1", value)+encode("append", "{a}1", value)+encode("setrange", "{a}1", "5000000", "y")+"strlen {a}1\r\n", "+OK", ":2097152", ":5000001", ":5000001")
		w.expect("rename {a}1 b\r\nrename b {a}1\r\n", "+OK", "+OK")
		// Values that a transaction only reads do not count towards the size of a batch.
		w.expect("multi\r\nstrlen {a}1\r\nset {a}small 1\r\nexec\r\n", "+OK", "+QUEUED", "+QUEUED", "*2\r\n:5000001\r\n+OK")
		const n = 20 // GETs of 5 MB each: more than one answer of the cluster may have
		w.send(strings.Repeat("get {a}1\r\n", n))
		for range n {
			if got := w.answer(); len(got) != 5000001+len("$5000001\r\n\r\n") {
				t.Fatalf("an answer of %d bytes: %.200q", len(got), got)
			}
		}
	})
}

func TestTLS(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		web := virtual.NewServer(t, nil)
		web.StartTLS() // it has a certificate for tests
		defer web.Close()
		s := serve(t, redis.Config{Store: newMemoryStore().store(), TLS: &tls.Config{Certificates: web.TLS.Certificates}})
		roots := web.Client().Transport.(*http.Transport).TLSClientConfig.RootCAs
		c := tls.Client(dial(t, s.Addr().String()).Conn, &tls.Config{RootCAs: roots, ServerName: "127.0.0.1"})
		w := &wire{t, c, bufio.NewReader(c)}
		defer func() { _ = w.Close() }()
		long := strings.Repeat("x", 1<<20)
		w.expect("set a 1\r\nget a\r\n"+encode("echo", long)+"wait 1 0\r\n", "+OK", "$1\r\n1", fmt.Sprintf("$%d\r\n%s", len(long), long), ":1")
		plain := dial(t, s.Addr().String())
		plain.send("ping\r\n")
		if got, err := io.ReadAll(plain.in); strings.Contains(string(got), "PONG") {
			t.Errorf("a client without TLS got %q, %v", got, err)
		}
	})
}

// keyFailures is a store where writes of some keys fail.
type keyFailures struct{ *memoryStore }

func (m keyFailures) SetManyFor(ctx context.Context, bucket uint64, pairs []kv.Pair, ttl time.Duration) error {
	if err := m.memoryStore.SetManyFor(ctx, bucket, pairs, ttl); err != nil {
		return err
	}
	batch := &kv.BatchError{Op: "set-many", Err: kv.ErrUnavailable}
	for _, p := range pairs {
		switch p.Key {
		case "unknown":
			batch.Outcomes, batch.Err = append(batch.Outcomes, kv.OutcomeUnknown), kv.ErrUnknown
		case "failed":
			batch.Outcomes = append(batch.Outcomes, kv.OutcomeNotApplied)
		default:
			batch.Outcomes = append(batch.Outcomes, kv.OutcomeApplied)
		}
	}
	for _, o := range batch.Outcomes {
		if o != kv.OutcomeApplied {
			return batch
		}
	}
	return nil
}

// TestFailuresInAPipeline: writes that were sent to the store together get individual replies.
func TestFailuresInAPipeline(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		m := newMemoryStore()
		store := m.store()
		store.Write = keyFailures{m}
		w := dial(t, serve(t, redis.Config{Store: store}).Addr().String())
		w.expect("set a 1\r\nset failed 1\r\nset b 1\r\nmset c 1 d 1\r\n", "+OK", `-TRYAGAIN set of 1 key not applied: unavailable`, "+OK", "+OK")
		w.expect("set a 1\r\nset unknown 1\r\n", "+OK", `-ERR the write may or may not have been applied: set of 1 key: outcome unknown`)
		long := strings.Repeat("k", 5000) // refused before anything is written
		w.expect("set a 2\r\nset "+long+" 1\r\nget a\r\nget "+long+"\r\nget a\r\n", "+OK",
			"-ERR too large: a key of 5000 bytes, at most 4096 are allowed", "$1\r\n2", "$-1", "$1\r\n2")
	})
}

func TestBrokenCommands(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		addr := serve(t, redis.Config{Store: newMemoryStore().store()}).Addr().String()
		w := dial(t, addr)
		w.expect("set a 1\r\n*1\r\n$-5\r\n", "+OK", "-ERR Protocol error: invalid bulk length")
		w.ended()
		w = dial(t, addr)
		w.expect("get a\r\nquit\r\nget a\r\n", "$1\r\n1", "+OK")
		w.ended()
		w = dial(t, addr)
		w.send("*3\r\n$3\r\nSET\r\n$1\r\na\r\n$5\r\nab") // and disconnect
		testkit.Must(t, w.Close())
		w = dial(t, addr)
		w.expect(encode("set", "large", strings.Repeat("x", 9<<20))+"get a\r\n", "-ERR too large: an argument of 9437184 bytes, at most 8388608 are allowed", "$1\r\n1")
	})
}

func TestTooManyClients(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s := serve(t, redis.Config{Store: newMemoryStore().store(), Clients: 2})
		a, b := dial(t, s.Addr().String()), dial(t, s.Addr().String())
		a.expect("ping\r\n", "+PONG")
		b.expect("ping\r\n", "+PONG")
		c := dial(t, s.Addr().String())
		if got := c.answer(); got != "-ERR max number of clients reached\r\n" {
			t.Errorf("got %q", got)
		}
		c.ended()
		a.expect("quit\r\n", "+OK")
		a.ended()
		testkit.Await(t, "the server has removed the connection that ended", func() bool {
			c := dial(t, s.Addr().String())
			c.send("ping\r\n")
			return c.answer() == "+PONG\r\n"
		})
	})
}

// hanging is a store whose reads wait for their context.
type hanging struct{ *memoryStore }

func (hanging) States(ctx context.Context, _ uint64, _ []string, _ coordinator.Detail, _ *coordinator.Buffers) ([]coordinator.KeyState, error) {
	<-ctx.Done()
	return nil, fmt.Errorf("%w: %w", kv.ErrUnavailable, context.Cause(ctx))
}

// TestClose: Close interrupts running commands and closes idle connections.
func TestClose(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		store := newMemoryStore().store()
		store.Read = hanging{newMemoryStore()}
		s := serve(t, redis.Config{Store: store, Timeout: time.Hour})
		silent, busy := dial(t, s.Addr().String()), dial(t, s.Addr().String())
		silent.expect("ping\r\n", "+PONG")
		busy.expect("ping\r\n", "+PONG")
		busy.send("get a\r\n")
		testkit.Must(t, s.Close())
		silent.ended()
		if _, err := virtual.Dial(t.Context(), "tcp", s.Addr().String()); err == nil {
			t.Error("a closed server accepts clients")
		}
	})
}

// TestTimeout: a command ends at its timeout.
func TestTimeout(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		store := newMemoryStore().store()
		store.Read = hanging{newMemoryStore()}
		w := dial(t, serve(t, redis.Config{Store: store, Timeout: 10 * time.Millisecond}).Addr().String())
		w.expect("get a\r\nping\r\n", "-TRYAGAIN unavailable: context deadline exceeded", "+PONG")
	})
}

func TestConfig(t *testing.T) {
	for want, c := range map[string]redis.Config{
		"database 0 has no bucket":    {Databases: map[int]string{1: "redis"}},
		"database -1: 0 to 16384":     {Databases: map[int]string{0: "redis", -1: "x"}},
		"database 0: invalid: bucket": {Databases: map[int]string{0: "a:b"}},
		"limit of key bytes":          {Limits: kv.Limits{KeyBytes: -1}},
	} {
		if _, err := redis.Open(c, nil); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}

// TestAnswersAreBounded: memory stays reserved until clients have received their values. Meanwhile, other large values
// are refused after a while, but not small ones.
func TestAnswersAreBounded(t *testing.T) {
	testkit.SkipIfShort(t)
	virtual.Run(t, func(t *testing.T) {
		m := newMemoryStore()
		large := strings.Repeat("x", 8<<20) // more than the system's buffers hold
		m.put("large", []byte(large), time.Time{})
		m.put("small", []byte("1"), time.Time{})
		answers := &memory.Budget{MaxBytes: int64(len(large)) + 1}
		addr := serve(t, redis.Config{Store: m.store(), Answers: answers, Timeout: 100 * time.Millisecond}).Addr().String()
		slow, w := dial(t, addr), dial(t, addr)
		slow.send("get large\r\n")
		testkit.Await(t, "memory is reserved for a large value", func() bool { return answers.Used() != 0 })
		const busy = "-TRYAGAIN busy: other large answers are being sent"
		w.expect("get large\r\nget small\r\n", busy, "$1\r\n1")
		if got := slow.answer(); got != "$8388608\r\n"+large+"\r\n" {
			t.Errorf("got %d bytes", len(got))
		}
		slow.expect("ping\r\n", "+PONG")
		if n := answers.Used(); n != 0 {
			t.Errorf("%d bytes stay reserved", n)
		}
		w.expect("mget large large\r\n", "*2\r\n$8388608\r\n"+large+"\r\n$8388608\r\n"+large) // one value at a time
		w.expect("strlen large\r\n", ":8388608")
	})
}

// TestAnswersWaitForMemory: clients that read large values concurrently all receive them, one after another.
func TestAnswersWaitForMemory(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		m := newMemoryStore()
		large := strings.Repeat("x", 8<<20)
		m.put("large", []byte(large), time.Time{})
		answers := &memory.Budget{MaxBytes: int64(len(large)) + 1}
		addr := serve(t, redis.Config{Store: m.store(), Answers: answers}).Addr().String()
		var all sync.WaitGroup
		for range 8 {
			w := dial(t, addr)
			all.Go(func() {
				w.send("get large\r\n")
				if got := w.answer(); got != "$8388608\r\n"+large+"\r\n" {
					t.Errorf("got %d bytes: %.100q", len(got), got)
				}
			})
		}
		all.Wait()
		testkit.Eventually(t, func() string { // shortly after the client has received it
			if n := answers.Used(); n != 0 {
				return fmt.Sprintf("%d bytes stay reserved", n)
			}
			return ""
		})
	})
}
