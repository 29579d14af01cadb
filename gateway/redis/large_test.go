package redis_test

import (
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/manykv/manykv/gateway/redis"
	"github.com/manykv/manykv/internal/memory"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
)

// TestLargeAnswersAreSentAtOnce: a pipeline sends large replies immediately, instead of keeping them until its other
// commands are done.
func TestLargeAnswersAreSentAtOnce(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		m := newMemoryStore()
		received := make(chan struct{})
		m.before = func([]kv.Change) error {
			select {
			case <-received:
			case <-t.Context().Done():
			}
			return nil
		}
		w := dial(t, serve(t, redis.Config{Store: m.store()}).Addr().String())
		large := strings.Repeat("x", 100_000)
		m.rows["a"] = row{value: large, version: 1}
		change := encode("set", "b", "1", "nx")
		for _, command := range []string{encode("eval", "return redis.call('get', 'a')", "0"), "multi\r\nget a\r\nexec\r\n"} {
			w.send(command + "multi\r\n" + change + "exec\r\n")
			if strings.HasPrefix(command, "multi") {
				w.expect("", "+OK", "+QUEUED", "*1\r\n$100000\r\n"+large)
			} else {
				w.expect("", "$100000\r\n"+large)
			}
			received <- struct{}{}
			w.expect("del b\r\n", "+OK", "+QUEUED", "*1\r\n+OK", ":1")
		}
	})
}

// TestReadsInStepsAreBounded: scripts and transactions of several slots read step by step, but the total size of their
// values is limited.
func TestReadsInStepsAreBounded(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		m := newSpreadStore()
		const tooMuch = "-ERR too large: the values that it reads and returns have too many bytes; nothing was changed"
		for i := range 8 {
			m.rows[fmt.Sprint("{a}", i)] = row{value: strings.Repeat("x", 100_000), version: 1}
			m.rows[fmt.Sprint(i)] = row{value: strings.Repeat("x", 100_000), version: 1}
		}
		answers := &memory.Budget{MaxBytes: 1 << 20}
		w := dial(t, serve(t, redis.Config{Store: m.store(), Batches: true, Answers: answers, Limits: kv.Limits{AnswerBytes: 175_000}}).Addr().String())
		lengths := func(n string) string {
			return encode("eval", "local n = 0 for i = 1, ARGV[1] do n = n + redis.call('strlen', '{a}' .. i) end return n", "0", n)
		}
		w.expect(lengths("3")+lengths("4"), ":300000", tooMuch)

		w.send("multi\r\n")
		for i := range 8 {
			w.send(fmt.Sprintf("get %d\r\n", i))
		}
		w.expect("exec\r\n", append([]string{"+OK"}, strings.Split(strings.Repeat("+QUEUED ", 8), " ")[:8]...)...)
		got := w.answer()
		if read := strings.Count(got, "$100000"); read != 3 || strings.Count(got, tooMuch) != 5 {
			t.Errorf("%d of 8 values were read: %.500q", read, got)
		}

		busy := answers.MaxBytes - answers.Used() - 150_000
		answers.Take(busy)
		w.expect(lengths("1")+lengths("2"), ":100000", "-TRYAGAIN busy: other commands use the memory that the script needs; nothing was changed")
		if used := answers.Used(); used != busy {
			t.Errorf("%d bytes stay reserved", used-busy)
		}
	})
}

// TestRepliesInScriptsAreBounded: so is what a script's command returns, even if it names one key many times.
func TestRepliesInScriptsAreBounded(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		m := newMemoryStore()
		m.rows["a"] = row{value: strings.Repeat("x", 100_000), version: 1}
		w := dial(t, serve(t, redis.Config{Store: m.store(), Limits: kv.Limits{AnswerBytes: 1 << 20}}).Addr().String())
		repeat := func(n string) string {
			return encode("eval", "local keys = {} for i = 1, ARGV[1] do keys[i] = 'a' end return #redis.call('mget', unpack(keys))", "0", n)
		}
		w.expect(repeat("10")+repeat("11"), ":10", "-ERR too large: the values that it reads and returns have too many bytes; nothing was changed")
	})
}

// TestAnswersOfTransactionsAreBounded: replies to a transaction wait for its commit, so their size is limited even if
// one value is read once and returned many times.
func TestAnswersOfTransactionsAreBounded(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		m := newSpreadStore()
		m.rows["a"] = row{value: strings.Repeat("x", 100_000), version: 1}
		w := dial(t, serve(t, redis.Config{Store: m.store(), Batches: true, Limits: kv.Limits{AnswerBytes: 175_000}}).Addr().String())
		const tooMuch = "-ERR too large: the values that it reads and returns have too many bytes; nothing was changed"
		w.expect("multi\r\nget a\r\nget a\r\nget a\r\nset a 1\r\nexec\r\n", "+OK", "+QUEUED", "+QUEUED", "+QUEUED", "+QUEUED", tooMuch)
		w.expect("multi\r\nmget a a a b\r\nset b 1\r\nexec\r\n", "+OK", "+QUEUED", "+QUEUED", "*2\r\n"+tooMuch+"\r\n+OK")
		w.expect("strlen a\r\n", ":100000")
	})
}

// TestTransactionsAreBounded: the memory for queued commands is limited, even if there are many small ones.
func TestTransactionsAreBounded(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		limits := kv.Limits{KeyBytes: 100, ValueBytes: 500, BatchBytes: 600}
		w := dial(t, serve(t, redis.Config{Store: newMemoryStore().store(), Limits: limits}).Addr().String())
		const queued, tooMuch = "+QUEUED", "-ERR too large: the commands of a transaction take more than 1200 bytes"
		w.expect("multi\r\n"+strings.Repeat("get a\r\n", 6)+"exec\r\nget a\r\n", "+OK", queued, queued, queued, queued, tooMuch, tooMuch,
			"-EXECABORT Transaction discarded because of previous errors.", "$-1")
		w.expect("multi\r\nexists"+strings.Repeat(" a", 28)+"\r\ndiscard\r\n", "+OK", queued, "+OK")
		w.expect("multi\r\nexists"+strings.Repeat(" a", 29)+"\r\ndiscard\r\n", "+OK", tooMuch, "+OK")
	})
}

// TestLargeTransactionsShareMemory: what all clients have queued together is limited.
func TestLargeTransactionsShareMemory(t *testing.T) {
	testkit.SkipIfShort(t)
	virtual.Run(t, func(t *testing.T) {
		addr := serve(t, redis.Config{Store: newMemoryStore().store(), CommandBytes: 260_000, Timeout: 200 * time.Millisecond}).Addr().String()
		first, second := dial(t, addr), dial(t, addr)
		set := encode("set", "k", strings.Repeat("x", 60_000))
		const busy = "-TRYAGAIN busy: other large commands are being received; nothing was done"
		const aborted = "-EXECABORT Transaction discarded because of previous errors."
		for _, c := range []struct{ end, reply string }{{"discard\r\n", "+OK"}, {"reset\r\n", "+RESET"}, {"exec\r\n", "*4\r\n+OK\r\n+OK\r\n+OK\r\n+OK"}} {
			first.expect("multi\r\n"+set+set+set+set, "+OK", "+QUEUED", "+QUEUED", "+QUEUED", "+QUEUED")
			second.expect("multi\r\n"+set+set+"exec\r\n", "+OK", "+QUEUED", busy, aborted)
			first.expect(c.end, c.reply)
		}
		second.expect("multi\r\n"+set+set+set+"exec\r\n", "+OK", "+QUEUED", "+QUEUED", "+QUEUED", "*3\r\n+OK\r\n+OK\r\n+OK")
	})
}

// TestQueuedKeysAreHeldOnce: clients may wait long before EXEC. Meanwhile, the server keeps only one copy of their
// keys.
func TestQueuedKeysAreHeldOnce(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		const commands, keys = 7, 1000
		key := strings.Repeat("k", 4096)
		command := encode(append([]string{"exists"}, slices.Repeat([]string{key}, keys)...)...)
		w := dial(t, serve(t, redis.Config{Store: newMemoryStore().store()}).Addr().String())
		w.expect("multi\r\n", "+OK")
		inUse := func() uint64 {
			var now runtime.MemStats
			runtime.GC()
			runtime.ReadMemStats(&now)
			return now.HeapAlloc
		}
		const text = commands * keys * 4096
		limit := inUse() + text*3/2
		for range commands {
			w.expect(command, "+QUEUED")
		}
		// The buffer of the last command is released after the reply.
		testkit.Eventually(t, func() string {
			if used := inUse(); used > limit {
				return fmt.Sprintf("%d bytes of keys need %d bytes of memory", text, used-limit+text*3/2)
			}
			return ""
		})
		w.expect("exec\r\n", "*7\r\n"+strings.Repeat(":0\r\n", 6)+":0")
	})
}
