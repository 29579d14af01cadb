package redis_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/manykv/manykv/gateway/redis"
	"github.com/manykv/manykv/gateway/redis/realredis"
	"github.com/manykv/manykv/internal/memory"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
)

// TestConcurrentScripts: scripts on one key are atomic, and none is lost or applied twice.
func TestConcurrentScripts(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		addr := serve(t, redis.Config{Store: newMemoryStore().store()}).Addr().String()
		const clients, rounds = 16, 30
		var all sync.WaitGroup
		for range clients {
			w := dial(t, addr)
			all.Go(func() {
				for range rounds {
					w.send(encode("eval", "local n = tonumber(redis.call('get', KEYS[1]) or 0) redis.call('set', KEYS[1], n + 1) return n", "1", "n"))
					if got := w.answer(); got[0] != ':' {
						t.Errorf("got %q", got)
					}
				}
			})
		}
		all.Wait()
		dial(t, addr).expect("get n\r\n", fmt.Sprintf("$3\r\n%d", clients*rounds))
	})
}

// TestScriptsAsRedis: commands in scripts get the same replies as in Redis, including errors.
func TestScriptsAsRedis(t *testing.T) {
	t.Parallel()
	testkit.SkipIfShort(t)
	theirs := dial(t, realredis.Start(t))
	ours := dial(t, serve(t, redis.Config{Store: node(t)}).Addr().String())
	for seed := range uint64(2) {
		g := &generator{Rand: rand.New(rand.NewPCG(seed, 7)), tag: "{t}"}
		var history []string
		var lag time.Duration
		for range 500 {
			command := g.pickCommand()
			if slices.Contains(notInScripts, command[0]) {
				continue
			}
			body := g.pick("return redis.call(unpack(ARGV))", "return redis.pcall(unpack(ARGV))", "local r = redis.call(unpack(ARGV)) return {r, redis.call('get', KEYS[1])}")
			sent := encode(append([]string{"eval", body, "1", g.key()}, command...)...)
			history = append(history, fmt.Sprintf("%s: %.200q", body, command))
			began := time.Now()
			theirs.send(sent)
			ours.send(sent)
			want, got := theirs.answer(), ours.answer()
			lag += lagSince(began)
			if !same(want, got, lag) {
				t.Fatalf("after\n  %s\nRedis answers\n  %.300q\nand manykv\n  %.300q", strings.Join(history[max(0, len(history)-10):], "\n  "), want, got)
			}
		}
	}
}

// notInScripts has the commands that compare sends, but scripts cannot.
var notInScripts = []string{"ping", "echo", "multi", "exec", "discard", "watch", "unwatch", "nosuch", "select", "client", "keys"}

// TestScriptsReadOneState: several reads of a script see the same state, even if the script writes nothing.
func TestScriptsReadOneState(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		m := newMemoryStore()
		addr := serve(t, redis.Config{Store: m.store()}).Addr().String()
		reader, writer := dial(t, addr), dial(t, addr)
		writer.expect("mset {s}a 0 {s}b 0\r\n", "+OK")
		stop := make(chan struct{})
		var all sync.WaitGroup
		all.Go(func() {
			for i := 0; ; i++ {
				select {
				case <-stop:
					return
				default:
				}
				writer.expect(fmt.Sprintf("multi\r\nset {s}a %d\r\nset {s}b %d\r\nexec\r\n", i, i), "+OK", "+QUEUED", "+QUEUED", "*2\r\n+OK\r\n+OK")
				time.Sleep(time.Duration(rand.IntN(300)) * time.Microsecond)
			}
		})
		for range 300 { // the call does not name the second key, so the script reads it later
			reader.expect(encode("eval", "local a = redis.call('get', KEYS[1]) for i = 1, 2000 do end return a == redis.call('get', '{s}b') and 1 or 0", "1", "{s}a"), ":1")
		}
		close(stop)
		all.Wait()
	})
}

// A script may do only what its user may do.
func TestScriptsOfReaders(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		m := newMemoryStore()
		s := serve(t, redis.Config{Store: m.store(), Authenticate: func(context.Context, string, string) (redis.Access, error) {
			return access{kv.Grants{{Role: kv.RoleRead, Bucket: "redis"}}}, nil
		}})
		w := dial(t, s.Addr().String())
		w.expect("eval 'return 1' 0\r\n", "-NOAUTH Authentication required.")
		w.expect("auth reader secret\r\n", "+OK")
		w.expect(encode("eval", "return redis.call('get', KEYS[1])", "1", "a"), "$-1")
		w.send(encode("eval", "return redis.call('set', KEYS[1], 'x')", "1", "a"))
		if got := w.answer(); !strings.HasPrefix(got, "-NOPERM ") {
			t.Errorf("a reader's script that writes got %q", got)
		}
		w.expect("exists a\r\nscript flush\r\n", ":0", "-NOPERM role write for redis is missing")
	})
}

// TestScriptsEnd: a script ends when its client disconnects or the server closes, and does not delay other commands.
// It occupies all of the process's places for scripts, so it must not run in parallel.
// It runs in real time, because an endless script would stop virtual time.
func TestScriptsEnd(t *testing.T) {
	s := serve(t, redis.Config{Store: newMemoryStore().store(), Timeout: forever})
	endless := encode("eval", "redis.call('set', KEYS[1], 'x') while true do end", "1", "a")
	var busy []*wire
	for range 2 * runtime.GOMAXPROCS(0) { // the maximum number of running scripts
		w := dial(t, s.Addr().String())
		w.send(endless)
		busy = append(busy, w)
	}
	w := dial(t, s.Addr().String())
	w.expect("set b 1\r\nexists a\r\n", "+OK", ":0")
	for _, w := range busy {
		testkit.Must(t, w.Close())
	}
	w.expect(encode("eval", "return redis.call('get', KEYS[1])", "1", "b"), "$1\r\n1")
	w.expect("exists a\r\n", ":0")
	w.send(endless)
	mustReturn(t, "Close", s.Close)
}

// meetings is a store whose reads return only when so many wait at the same time.
type meetings struct {
	*memoryStore
	all *sync.WaitGroup
}

func (m meetings) ItemsAtOnce(ctx context.Context, bucket uint64, keys []string) ([]*kv.Item, error) {
	m.all.Done()
	m.all.Wait()
	return m.memoryStore.ItemsAtOnce(ctx, bucket, keys)
}

// TestScriptsWaitTogether: scripts that wait for the store do not keep others from running.
func TestScriptsWaitTogether(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		n := 5 * runtime.GOMAXPROCS(0) // more than may run at the same time
		m := meetings{newMemoryStore(), new(sync.WaitGroup)}
		store := m.store()
		store.State = m
		addr := serve(t, redis.Config{Store: store}).Addr().String()
		m.all.Add(n)
		var all sync.WaitGroup
		for i := range n {
			w := dial(t, addr)
			all.Go(func() { w.expect(encode("eval", "return redis.call('get', KEYS[1])", "1", fmt.Sprint(i)), "$-1") })
		}
		all.Wait()
	})
}

// TestScriptsFollowKeys: a script may read keys that it finds in values, and changes them once.
func TestScriptsFollowKeys(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		w := dial(t, serve(t, redis.Config{Store: newMemoryStore().store()}).Addr().String())
		w.expect("mset {a}1 {a}2 {a}2 {a}3 {a}3 {a}4\r\n", "+OK")
		follow := `redis.call('append', KEYS[1], '') local k, n = KEYS[1], 0
		while k do n = n + 1 redis.call('incr', '{a}steps') k = redis.call('get', k) end return n`
		w.expect(encode("eval", follow, "1", "{a}1")+"get {a}steps\r\n", ":4", "$1\r\n4")
	})
}

// TestScriptsWithoutKeys: a script that has read the keys of one call may run without keys in the next.
func TestScriptsWithoutKeys(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		w := dial(t, serve(t, redis.Config{Store: newMemoryStore().store()}).Addr().String())
		get := "return redis.call('get', KEYS[1] or 'a')"
		w.expect("set a 1\r\n"+encode("eval", get, "1", "b")+encode("eval", get, "0"), "+OK", "$-1", "$1\r\n1")
	})
}

// slowReads is a store whose reads take longer than disconnectCheckDelay.
type slowReads struct{ *memoryStore }

func (s slowReads) ItemsAtOnce(ctx context.Context, bucket uint64, keys []string) ([]*kv.Item, error) {
	time.Sleep(200 * time.Millisecond)
	return s.memoryStore.ItemsAtOnce(ctx, bucket, keys)
}

// While a script runs, the server reads from the connection to notice when the client disconnects. Here the client
// stays, and sends several slow scripts in a pipeline.
func TestSlowScriptsInAPipeline(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		m := newMemoryStore()
		store := m.store()
		store.State = slowReads{m}
		w := dial(t, serve(t, redis.Config{Store: store}).Addr().String())
		slow := encode("eval", "redis.call('get', KEYS[1]) for i = 1, 100000 do end return 1", "1", "a")
		w.expect(slow+slow, ":1", ":1")
	})
}

// peers has the scripts of another server.
type peers struct{ of *redis.Server }

func (p peers) FindScript(_ context.Context, sha string) []byte { return p.of.Script(sha) }

func (p peers) ForgetScripts(context.Context) error {
	p.of.ForgetScripts()
	return nil
}

// TestScriptsOfOtherNodes: a client may load a script through one node and run it through another.
func TestScriptsOfOtherNodes(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		store := newMemoryStore().store()
		one := serve(t, redis.Config{Store: store})
		other := serve(t, redis.Config{Store: store, Peers: peers{one}})
		const sha = "098e0f0d1448c0a81dafe820f66d460eb09263da"
		a, b := dial(t, one.Addr().String()), dial(t, other.Addr().String())
		b.expect("script exists "+sha+"\r\nevalsha "+sha+" 0 x\r\n", "*1\r\n:0", "-NOSCRIPT No matching script. Please use EVAL.")
		a.expect(encode("script", "load", "return ARGV[1]"), "$40\r\n"+sha)
		b.expect(strings.Repeat("evalsha "+sha+" 0 x\r\n", 3)+"script exists "+sha+"\r\n", "$1\r\nx", "$1\r\nx", "$1\r\nx", "*1\r\n:1")
		b.expect("script flush\r\n", "+OK")
		a.expect("evalsha "+sha+" 0 x\r\n", "-NOSCRIPT No matching script. Please use EVAL.")
	})
}

// TestScriptsReadLargeValues: only what a script writes counts towards the size of a batch.
func TestScriptsReadLargeValues(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		w := dial(t, serve(t, redis.Config{Store: node(t)}).Addr().String())
		w.expect(encode("set", "{a}large", strings.Repeat("x", 1<<20)), "+OK")
		w.expect(encode("eval", "local n = #redis.call('get', KEYS[1]) redis.call('set', KEYS[2], n) return n", "2", "{a}large", "{a}small"), ":1048576")
		w.expect("get {a}small\r\n", "$7\r\n1048576")
	})
}

// TestScriptsShareMemory: scripts share the memory for large values, and release it.
func TestScriptsShareMemory(t *testing.T) {
	testkit.Slow(t)
	virtual.Run(t, func(t *testing.T) {
		answers := &memory.Budget{MaxBytes: 16 << 20}
		w := dial(t, serve(t, redis.Config{Store: newMemoryStore().store(), Answers: answers}).Addr().String())
		length := func(n string) string { return encode("eval", "return #string.rep('x', ARGV[1])", "0", n) }
		w.expect(length("3000000")+length("9000000")+length("3000000"), ":3000000",
			"-TRYAGAIN busy: other commands use the memory that the script needs; nothing was changed", ":3000000")
		if n := answers.Used(); n != 0 {
			t.Errorf("%d bytes stay reserved", n)
		}
	})
}

// TestScriptsAreTracked: a caching client is notified when its scripts change keys that they have read.
func TestScriptsAreTracked(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		w := tracker(t, serve(t, redis.Config{Store: newMemoryStore().store()}).Addr().String(), "")
		get, set := encode("eval", "return redis.call('get', 'a')", "0"), encode("eval", "return redis.call('set', 'a', '1')", "0")
		w.expect(set+get, "+OK", "$1\r\n1")
		w.expect(set, changed("a"), "+OK", changed("a"))
	})
}

// TestScriptFlags: the replies are those of Redis 7.
func TestScriptFlags(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		w := dial(t, serve(t, redis.Config{Store: newMemoryStore().store()}).Addr().String())
		for first, want := range map[string]string{
			"#!lua flags=":                     "+OK",
			"#!lua  flags=allow-oom\r":         "+OK",
			"#!lua flags=no-cluster,no-writes": "-ERR Write commands are not allowed from read-only scripts.",
			"#!js":                             "-ERR Unexpected engine in script shebang: #!js",
			"#!lua colour=no-writes":           "-ERR Unknown lua shebang option: colour=no-writes",
			"#!lua flags=no-write":             "-ERR Unexpected flag in script shebang: no-write",
		} {
			w.expect(encode("eval", first+"\nreturn redis.pcall('set', 'a', 1)", "0"), want)
		}
		w.expect(encode("eval_ro", "#!lua\nreturn 1", "0"), "-ERR Can not execute a script with write flag using *_ro command.")
	})
}
