package redis_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/gateway/redis"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

func numbered(command string, n int, after ...string) []string {
	args := []string{command}
	for i := range n {
		args = append(append(args, fmt.Sprint("key", i)), after...)
	}
	return args
}

// TestLargeCommandsAccountForAllKeys: a command that needs several batches is checked first, and its error counts every key.
func TestLargeCommandsAccountForAllKeys(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		m := newSpreadStore()
		store := m.store()
		store.Write = keyFailures{m}
		w := dial(t, serve(t, redis.Config{Store: store, Batches: true, Limits: kv.Limits{BatchKeys: 10}}).Addr().String())
		long, exists := strings.Repeat("L", 5000), encode(numbered("exists", 15)...)
		w.expect(encode(append(numbered("mset", 15, "v"), long, "v")...)+exists, "-ERR too large: a key of 5000 bytes, at most 4096 are allowed", ":0")
		w.expect(encode(slices.Concat(numbered("mset", 15, "v"), []string{"failed", "v"}, numbered("", 9, "v")[1:])...),
			"-ERR try again: set-many of 25 keys: 19 applied, 6 not applied, 0 unknown: unavailable")
		w.expect(encode("mget", "key1", long)+encode("expire", long, "5")+encode("incr", long), "*2\r\n$1\r\nv\r\n$-1", ":0", "-ERR too large: a key of 5000 bytes, at most 4096 are allowed")
		w.expect(encode(append(numbered("del", 15), long)...)+exists, ":15", ":0")
	})
}

func TestLongBinaryKeys(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		w := dial(t, serve(t, redis.Config{Store: newMemoryStore().store()}).Addr().String())
		key := "{t}" + strings.Repeat("\xff", 2500)
		w.expect(encode("set", key, "v")+encode("rename", key, "{t}2")+encode("rename", "{t}2", key)+encode("keys", key[:1000]+"*"),
			"+OK", "+OK", "+OK", "*1\r\n$2503\r\n"+key)
		w.expect(encode("set", strings.Repeat("\xff", 4000), "v"), "-ERR too large: a binary key of 4000 bytes takes 12000 when it is stored, at most 4096 are allowed")
	})
}

// TestCombinedWritesHaveNoSizeLimit: only what a client asks to be atomic is limited to one log entry.
func TestCombinedWritesHaveNoSizeLimit(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		store := node(t)
		w := dial(t, serve(t, redis.Config{Store: store}).Addr().String())
		value := strings.Repeat("x", 140_000)
		w.expect(encode("set", "{t}a", value)+"expire {t}a 100\r\n"+encode("hset", "{t}b", "f", value)+"get {t}none\r\ndel {t}a\r\nhstrlen {t}b f\r\n",
			"+OK", ":1", ":1", "$-1", ":1", ":140000")
		w.expect(encode("set", "{t}a", value+value)+"hlen {t}b\r\nping\r\n", "+OK", ":1", "+PONG") // the read runs twice, and replies once
		bucket, err := store.Buckets.OpenBucket(t.Context(), "redis")
		testkit.Must(t, err)
		slotOf := func(key string) uint16 { return sharding.SlotOf(sharding.HashString(bucket, key)) }
		neighbour := 0
		for slotOf(fmt.Sprint(neighbour)) != slotOf("a") {
			neighbour++
		}
		w.expect("multi\r\n"+encode("set", "a", value)+encode("set", fmt.Sprint(neighbour), value)+"expire a 100\r\nexec\r\n",
			"+OK", "+QUEUED", "+QUEUED", "+QUEUED", "*3\r\n+OK\r\n+OK\r\n:1")
		large := strings.Repeat("x", 1<<20) // sent in pieces
		w.expect(encode("hset", "h", "f", large)+"ping\r\nexpire h 100\r\nping\r\ntype h\r\nhstrlen h f\r\n", ":1", "+PONG", ":1", "+PONG", "+hash", ":1048576")
	})
}

// TestCommandsWaitForMemory: together they need several times as much as there is.
func TestCommandsWaitForMemory(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		addr := serve(t, redis.Config{Store: newMemoryStore().store(), CommandBytes: 8 << 20}).Addr().String()
		command := encode(numbered("mset", 150, strings.Repeat("x", 10_000))...)
		var all sync.WaitGroup
		for range 16 {
			w := dial(t, addr)
			all.Go(func() { w.expect(command, "+OK") })
		}
		all.Wait()
	})
}

// TestTooLongPipelines: a client that sends without ever reading gets a reply to each command.
func TestTooLongPipelines(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		cfg := redis.Config{Store: newMemoryStore().store(), Limits: kv.Limits{BatchBytes: 1 << 20}}
		cfg.SetStallTime(10 * time.Millisecond)
		w := dial(t, serve(t, cfg).Addr().String())
		value := strings.Repeat("x", 10_000)
		const n = 6000 // more than the system's buffers hold in both directions
		w.send(strings.Repeat(encode("echo", value), n))
		const tooLong = "-ERR pipeline too long: read the replies after at most 2097152 bytes of commands. This command was not executed, and the connection will close\r\n"
		refused := 0
		for i := range n {
			if got := w.answer(); got == tooLong {
				refused++
			} else if refused > 0 || got != "$10000\r\n"+value+"\r\n" {
				t.Fatalf("reply %d, after %d refusals: %.200q", i, refused, got)
			}
		}
		w.ended()
		if refused == 0 {
			t.Error("nothing was refused")
		}
	})
}

// lateShards is a store of four shards, each of which answers later than a SCAN's time.
type lateShards struct{ *memoryStore }

func (lateShards) ListFiltered(_ context.Context, _, cursor uint64, _ coordinator.Filter) (coordinator.Page, error) {
	time.Sleep(110 * time.Millisecond)
	return coordinator.Page{Keys: []string{fmt.Sprint(cursor >> 62)}, Next: cursor + 1<<62}, nil
}

func TestTheFirstPageOfASmallDatabaseIsComplete(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		store := newSpreadStore().store()
		store.Search = lateShards{}
		dial(t, serve(t, redis.Config{Store: store}).Addr().String()).expect("scan 0 count 1000\r\n", "*2\r\n$1\r\n0\r\n*4\r\n$1\r\n0\r\n$1\r\n1\r\n$1\r\n2\r\n$1\r\n3")
	})
}

// TestStringsAreNeverHashes: not even one with the bytes that other interfaces show for a hash.
func TestStringsAreNeverHashes(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		w := dial(t, serve(t, redis.Config{Store: node(t)}).Addr().String())
		encoded := string(kv.AppendHash(nil, []kv.Field{{Name: []byte("f"), Value: []byte("1")}}))
		w.expect("hset h f 1\r\n"+encode("set", "s", encoded)+"ping\r\ntype h\r\ntype s\r\nhget s f\r\n", ":1", "+OK", "+PONG", "+hash", "+string",
			"-WRONGTYPE Operation against a key holding the wrong kind of value")
		w.expect("scan 0 type hash\r\nscan 0 type STRING\r\n", "*2\r\n$1\r\n0\r\n*1\r\n$1\r\nh", "*2\r\n$1\r\n0\r\n*1\r\n$1\r\ns")
	})
}

// TestShortCommandsCannotBuildLargeStates: values that commands create, and replies of empty fields, count as well.
func TestShortCommandsCannotBuildLargeStates(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		w := dial(t, serve(t, redis.Config{Store: newMemoryStore().store(), Limits: kv.Limits{AnswerBytes: 10_000}}).Addr().String())
		const tooMuch = "-ERR too large: the values that it reads and returns have too many bytes; nothing was changed"
		grow := "setrange {t}a 15000 x\r\nsetrange {t}b 15000 x\r\n"
		w.expect("multi\r\n"+grow+"exec\r\n"+grow, "+OK", "+QUEUED", "+QUEUED", tooMuch, ":15001", ":15001")
		w.expect(encode(append([]string{"hset", "h"}, numbered("", 400, "")[1:]...)...), ":400")
		w.expect("multi\r\n"+strings.Repeat("hvals h\r\n", 5)+"exec\r\n", "+OK", "+QUEUED", "+QUEUED", "+QUEUED", "+QUEUED", "+QUEUED", tooMuch)
	})
}

func TestMemoryUsageCountsTheKeyAndTheValue(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		w := dial(t, serve(t, redis.Config{Store: newMemoryStore().store()}).Addr().String())
		w.expect("set key value\r\nmemory usage key\r\nMEMORY USAGE key SAMPLES 0\r\nmemory usage none\r\n", "+OK", ":8", ":8", "$-1")
		w.expect("hset h f v\r\nmemory usage h\r\n", ":1", ":19")
		w.expect("multi\r\nhset h g w\r\nmemory usage h\r\nexec\r\n", "+OK", "+QUEUED", "+QUEUED", "*2\r\n:1\r\n:33")
		w.expect("memory usage key samples\r\nmemory usage key samples -1\r\nmemory usage key samples x\r\n",
			"-ERR syntax error", "-ERR syntax error", "-ERR value is not an integer or out of range")
		w.expect("command getkeys memory usage key\r\n", "*1\r\n$3\r\nkey")
	})
}
