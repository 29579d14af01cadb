package redis_test

import (
	"bufio"
	"io"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/manykv/manykv/coordinator/watch"
	"github.com/manykv/manykv/gateway/redis"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
)

// message returns a message as a subscriber receives it. kind is * in protocol version 2 and > in version 3.
func message(kind string, parts ...string) string {
	return kind + strings.TrimSuffix(encode(parts...)[1:], "\r\n")
}

// TestNotifications: subscribers are notified of changes made through any node.
func TestNotifications(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		store := node(t)
		cfg := redis.Config{Store: store, Databases: map[int]string{0: "redis", 7: "seven"}}
		addr := serve(t, cfg).Addr().String()
		other := dial(t, serve(t, cfg).Addr().String()) // another node
		other.expect("select 7\r\n", "+OK")
		w := dial(t, addr)
		w.expect("subscribe __keyspace@7__:a __keyevent@7__:del\r\npsubscribe __keyevent@*\r\n",
			"*3\r\n$9\r\nsubscribe\r\n$16\r\n__keyspace@7__:a\r\n:1", "*3\r\n$9\r\nsubscribe\r\n$18\r\n__keyevent@7__:del\r\n:2",
			"*3\r\n$10\r\npsubscribe\r\n$12\r\n__keyevent@*\r\n:3")
		other.expect("set a 1\r\n", "+OK")
		w.expect("", message("*", "message", "__keyspace@7__:a", "set"), message("*", "pmessage", "__keyevent@*", "__keyevent@7__:set", "a"))
		other.expect("del a\r\n", ":1")
		w.expect("", message("*", "message", "__keyspace@7__:a", "del"), message("*", "message", "__keyevent@7__:del", "a"),
			message("*", "pmessage", "__keyevent@*", "__keyevent@7__:del", "a"))
		other.expect("set a 1 px 30\r\n", "+OK")
		w.expect("", message("*", "message", "__keyspace@7__:a", "set"), message("*", "pmessage", "__keyevent@*", "__keyevent@7__:set", "a"),
			message("*", "message", "__keyspace@7__:a", "expired"), message("*", "pmessage", "__keyevent@*", "__keyevent@7__:expired", "a"))
		const only = ": only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context"
		w.expect("get a\r\nclient info\r\nping\r\nping x\r\n", "-ERR Can't execute 'get'"+only, "-ERR Can't execute 'client|info'"+only, message("*", "pong", ""), message("*", "pong", "x"))
		w.expect("unsubscribe\r\npunsubscribe none __keyevent@*\r\nunsubscribe\r\nget a\r\n",
			"*3\r\n$11\r\nunsubscribe\r\n$18\r\n__keyevent@7__:del\r\n:2", "*3\r\n$11\r\nunsubscribe\r\n$16\r\n__keyspace@7__:a\r\n:1",
			"*3\r\n$12\r\npunsubscribe\r\n$4\r\nnone\r\n:1", "*3\r\n$12\r\npunsubscribe\r\n$12\r\n__keyevent@*\r\n:0", "*3\r\n$11\r\nunsubscribe\r\n$-1\r\n:0", "$-1")

		w.send("hello 3\r\n")
		w.answer()
		w.expect("psubscribe *\r\nget a\r\n", ">3\r\n$10\r\npsubscribe\r\n$1\r\n*\r\n:1", "_")
		other.expect("set \xff 1\r\n", "+OK")
		w.expect("", message(">", "pmessage", "*", "__keyspace@7__:\xff", "set"), message(">", "pmessage", "*", "__keyevent@7__:set", "\xff"))
		w.expect("hello 2\r\nreset\r\nget a\r\n", "-ERR the protocol version cannot change while the client receives notifications: send RESET first", "+RESET", "$-1")
	})
}

func TestChannelsWithoutMessages(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		w := dial(t, serve(t, redis.Config{Store: newMemoryStore().store()}).Addr().String())
		refused := func(name string) string {
			return "-ERR '" + name + "' has no messages: there is no PUBLISH, only __keyspace@0__:KEY and __keyevent@0__:EVENT, where EVENT is set, del or expired; other databases have the same channels"
		}
		for _, name := range []string{"news", "__keyspace@16__:a", "__keyevent@0__:expire", "__keyevent@0__:*"} {
			w.expect("subscribe __keyspace@0__:a "+name+"\r\n", refused(name))
		}
		for _, name := range []string{"news.*", "__keyevent@*__:expire"} {
			w.expect("psubscribe "+name+"\r\n", refused(name))
		}
		w.expect("publish a b\r\nget a\r\n", "-ERR unknown command 'publish', with args beginning with: 'a' 'b' ", "$-1")
	})
}

// pipes is a listener for clients in the same process, with unbuffered connections.
type pipes chan net.Conn

func (p pipes) Accept() (net.Conn, error) {
	c, ok := <-p
	if !ok {
		return nil, net.ErrClosed
	}
	return c, nil
}

func (p pipes) Close() error { close(p); return nil }

func (p pipes) Addr() net.Addr { return &net.TCPAddr{} }

func (p pipes) dial() net.Conn {
	ours, theirs := net.Pipe()
	p <- theirs
	return ours
}

// servePipes serves a store whose changes are reported by the test.
func servePipes(t *testing.T) (m *memoryStore, listener pipes, closeServer func()) {
	t.Helper()
	m, listener = newMemoryStore(), make(pipes)
	m.reports = make(chan watch.ShardEvents)
	s, err := redis.Open(redis.Config{Store: m.store()}, listener)
	testkit.Must(t, err)
	return m, listener, func() { testkit.Must(t, s.Close()) }
}

// TestSlowSubscriber: a client that does not read its messages is disconnected, and others still receive theirs.
func TestSlowSubscriber(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, listener, closeServer := servePipes(t)
		defer closeServer()
		subscribe := func() net.Conn {
			c := listener.dial()
			_, err := io.WriteString(c, "subscribe __keyevent@0__:set\r\n")
			testkit.Must(t, err)
			_, err = io.ReadFull(c, make([]byte, len("*3\r\n$9\r\nsubscribe\r\n$18\r\n__keyevent@0__:set\r\n:1\r\n")))
			testkit.Must(t, err)
			return c
		}
		slow, fast := subscribe(), subscribe()
		key := strings.Repeat("k", 1000)
		one := len(message("*", "message", "__keyevent@0__:set", key) + "\r\n")
		events := make([]kv.Event, 1000)
		for i := range events {
			events[i] = set(key)
		}
		for range 30 { // 30 MB in total
			m.reports <- told(events...)
			_, err := io.ReadFull(fast, make([]byte, one*len(events)))
			testkit.Must(t, err)
		}
		if n, err := io.Copy(io.Discard, slow); err != nil || n > 1<<20 {
			t.Errorf("the slow client got %d bytes, %v", n, err)
		}
		// A client that leaves even a single message unread is disconnected, too.
		slow = subscribe()
		m.reports <- told(set("a"))
		began := time.Now()
		synctest.Wait()
		time.Sleep(time.Minute)
		if _, err := slow.Read(make([]byte, 1)); err == nil {
			t.Errorf("a client still gets a message after %v", time.Since(began))
		}
	})
}

// Clients can subscribe while a shard is unavailable. When it returns, they are disconnected, because they may have
// missed its changes.
func TestSubscribingWithoutAShard(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, listener, closeServer := servePipes(t)
		defer closeServer()
		m.away = 1
		for range 2 {
			c := listener.dial()
			_, err := io.WriteString(c, "subscribe __keyevent@0__:set\r\n")
			testkit.Must(t, err)
			answers := bufio.NewReader(c)
			if got, err := readAnswer(answers); err != nil || !strings.Contains(got, "subscribe") {
				t.Fatalf("%q, %v", got, err)
			}
			m.reports <- watch.ShardEvents{Shard: 1, Shards: 2, Events: []kv.Event{set("a")}}
			if got, err := readAnswer(answers); err != nil || !strings.Contains(got, "message") {
				t.Errorf("a change of the other shard: %q, %v", got, err)
			}
			m.reports <- watch.ShardEvents{Shard: 2, Shards: 2, Missed: true}
			if got, err := readAnswer(answers); err == nil {
				t.Errorf("the client is still connected, and got %q", got)
			}
		}
	})
}

// TestDeafFeed: while a shard is silent, clients are told to drop their caches.
func TestDeafFeed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, listener, closeServer := servePipes(t)
		defer closeServer()
		c := listener.dial()
		_, err := io.WriteString(c, "hello 3\r\nclient tracking on\r\nget a\r\n")
		testkit.Must(t, err)
		answers := make([]byte, 1000)
		for at := 0; !strings.HasSuffix(string(answers[:at]), "+OK\r\n_\r\n"); {
			n, err := c.Read(answers[at:])
			testkit.Must(t, err)
			at += n
		}
		began := time.Now()
		for range 5 {
			time.Sleep(5 * time.Second)
			m.reports <- told()
		}
		for i := range 3 {
			n, err := c.Read(answers)
			testkit.Must(t, err)
			if got := string(answers[:n]); got != dropAll+"\r\n" {
				t.Errorf("got %q, want %q", got, dropAll)
			}
			if took := time.Since(began); took < time.Duration(35+10*i)*time.Second || took > time.Duration(38+12*i)*time.Second {
				t.Errorf("message %d came after %v", i, took)
			}
		}
		testkit.Must(t, c.Close())
	})
}

// Messages arrive before the reply that ends a subscription, never after it: in protocol version 2, a client would
// mistake them for replies.
func TestUnsubscribing(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		m := newMemoryStore()
		m.reports = make(chan watch.ShardEvents)
		w := dial(t, serve(t, redis.Config{Store: m.store()}).Addr().String())
		reports := told(set("a"), set("b"))
		for i := range 500 {
			w.expect("subscribe __keyevent@0__:set\r\n", "*3\r\n$9\r\nsubscribe\r\n$18\r\n__keyevent@0__:set\r\n:1")
			done := make(chan struct{})
			go func() {
				m.reports <- reports
				close(done)
			}()
			end, want := "unsubscribe\r\n", "*3\r\n$11\r\nunsubscribe\r\n$18\r\n__keyevent@0__:set\r\n:0\r\n"
			if i%2 == 1 {
				end, want = "reset\r\n", "+RESET\r\n"
			}
			w.send(end + "get none\r\n")
			got := w.answer()
			for strings.Contains(got, "message") {
				got = w.answer()
			}
			if got != want {
				t.Fatalf("got %q, want %q", got, want)
			}
			w.expect("", "$-1")
			<-done
		}
	})
}
