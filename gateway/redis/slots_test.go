package redis_test

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/manykv/manykv/gateway/redis"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
)

const (
	refusedSlots = " cannot be atomic, because its keys are in several slots of a spread database; nothing was changed. " +
		"Copy the database into one slot with 'manykv bucket set redis --one-slot'"
	orBatch = `, or accept batch semantics with the setting redis_multi = "batch"`
	orTag   = ", or put the same {tag} in each key"
)

func TestASpreadDatabaseRefusesWhatCannotBeAtomic(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		const transaction = "-EXECABORT the transaction"
		for commands, refusal := range map[string]string{
			"mset a 1 b 1":                                   "-ERR 'mset'" + refusedSlots + orBatch,
			"msetex 2 a 1 b 1 ex 100":                        "-ERR 'msetex'" + refusedSlots + orBatch,
			"del a old":                                      "-ERR 'del'" + refusedSlots + orBatch,
			"multi;set a 1;set b 1;exec":                     transaction + refusedSlots + orBatch,
			"multi;get old;incr a;exec":                      transaction + refusedSlots + orBatch,
			"msetnx a 1 b 1":                                 "-ERR 'msetnx'" + refusedSlots + orTag,
			"rename old a":                                   "-ERR 'rename'" + refusedSlots + orTag,
			"watch old;multi;set a 1;exec":                   transaction + refusedSlots + orTag,
			"multi;set a 1;rename old b;exec":                transaction + refusedSlots + orTag,
			"multi;set a 1;set b 1;eval \"return 1\" 0;exec": transaction + refusedSlots + orTag,
		} {
			for _, batches := range []bool{false, true} {
				var counted atomic.Int32
				w := dial(t, serve(t, redis.Config{Store: newSpreadStore().store(), Batches: batches, CountRefusal: func() { counted.Add(1) }}).Addr().String())
				got := w.run("set old 1;" + commands)
				switch {
				case batches && strings.HasSuffix(refusal, orBatch):
					if strings.Contains(got, "-") || counted.Load() != 0 {
						t.Errorf("%s as a batch: got %q", commands, got)
					}
				case !strings.HasSuffix(got, refusal) || counted.Load() != 1:
					t.Errorf("%s: got %q and %d refusals, want %q and 1", commands, got, counted.Load(), refusal)
				default:
					w.expect("mget a b old\r\n", "*3\r\n$-1\r\n$-1\r\n$1\r\n1")
				}
			}
		}
	})
}

// gateways starts three nodes, and returns the address of a server on each.
func gateways(t *testing.T) (addrs []string) {
	for _, n := range startNodes(t, 3).Nodes {
		addrs = append(addrs, serve(t, redis.Config{Store: redis.Over(n.Coordinator(), kv.Linearizable)}).Addr().String())
	}
	return addrs
}

// TestChangesAreAtomic: clients of several nodes write their own value to the same keys, and no reader sees a mixture.
// The sizes fit into a shared command, into a command, into an answer, and into none of these.
func TestChangesAreAtomic(t *testing.T) {
	testkit.SkipIfShort(t)
	virtual.Run(t, func(t *testing.T) {
		addrs := gateways(t)
		for _, c := range []struct{ keys, bytes, writers, rounds int }{{7, 9000, 12, 10}, {100, 10, 6, 10}, {6, 100_000, 3, 5}, {6, 1 << 20, 2, 2}, {12_000, 4, 1, 2}} {
			var keys []string
			for i := range c.keys {
				keys = append(keys, fmt.Sprint(c.bytes, ":", i))
			}
			var writers sync.WaitGroup
			for n := range c.writers {
				w := dial(t, addrs[n%2])
				writers.Go(func() {
					for round := range c.rounds {
						writeAll(w, keys, fmt.Sprintf("%*d", c.bytes, 100*n+round), n+round)
					}
				})
			}
			var done atomic.Bool
			go func() {
				writers.Wait()
				done.Store(true)
			}()
			reader := dial(t, addrs[2])
			for last := false; !last; {
				last = done.Load()
				reader.send(encode(append([]string{"mget"}, keys...)...))
				_, values, _ := strings.Cut(reader.answer(), "\r\n")
				if values == "" || values != strings.Repeat(values[:len(values)/c.keys], c.keys) || last && strings.HasPrefix(values, "$-1") {
					t.Errorf("%d values of %d bytes differ or are missing: %.100q", c.keys, c.bytes, values)
				}
			}
		}
	})
}

// writeAll gives keys the same value with MSET or a transaction.
func writeAll(w *wire, keys []string, value string, variant int) {
	mset := []string{"mset"}
	var multi strings.Builder
	for _, key := range keys {
		mset = append(mset, key, value)
		multi.WriteString(encode("set", key, value))
	}
	if variant%3 > 0 {
		w.expect(encode(mset...), "+OK")
		return
	}
	replies := append(append([]string{"+OK"}, times(len(keys), "+QUEUED")...), fmt.Sprint("*", len(keys))+strings.Repeat("\r\n+OK", len(keys)))
	w.expect("multi\r\n"+multi.String()+"exec\r\n", replies...)
}

func TestAnAtomicChangeMayHave32MiB(t *testing.T) {
	testkit.SkipIfShort(t)
	virtual.Run(t, func(t *testing.T) {
		w := dial(t, serve(t, redis.Config{Store: node(t)}).Addr().String())
		value := strings.Repeat("x", 8<<20-1)
		w.expect(encode("mset", "a", value, "b", value, "c", value, "d", value), "+OK")
		w.expect("multi\r\nset e 1\r\ncopy a f\r\ncopy b g\r\ncopy c h\r\ncopy d i\r\n", append([]string{"+OK"}, times(5, "+QUEUED")...)...)
		w.matches("exec", "-ERR too large: .*")
		w.expect("exists a b c d\r\nexists e f g h i\r\ndel a b c d e\r\n", ":4", ":0", ":4")
	})
}

// TestPipelinesKeepTheirOrder: a reader of another node never finds a later command's effect without that of an earlier one.
func TestPipelinesKeepTheirOrder(t *testing.T) {
	testkit.SkipIfShort(t)
	virtual.Run(t, func(t *testing.T) {
		addrs := gateways(t)
		w, reader := dial(t, addrs[0]), dial(t, addrs[1])
		for _, command := range []string{"set # 1", "del #", "incr #", "getdel #", "hset # f 1"} {
			pipeline, keys := forKeys(300, command)
			before := reader.run("exists k0")
			w.send(pipeline)
			for changed := false; !changed; {
				got := strings.Fields(reader.run("exists k299;exists k0"))
				changed = got[0] != before
				if changed && got[1] == before {
					t.Errorf("%s: the last command has overtaken the first", command)
				}
			}
			for range keys {
				w.answer()
			}
		}
	})
}

// repeatUntil runs commands through each address until the test ends.
func repeatUntil(t *testing.T, addrs []string, commands string) {
	var done atomic.Bool
	var all sync.WaitGroup
	for _, addr := range addrs {
		w := dial(t, addr)
		all.Go(func() {
			for !done.Load() {
				w.run(commands)
			}
		})
	}
	t.Cleanup(func() {
		done.Store(true)
		all.Wait()
	})
}

// TestBlindWritersStarveNobody: every commit that reads the key would fail if the leader did not hold them back.
func TestBlindWritersStarveNobody(t *testing.T) {
	testkit.SkipIfShort(t)
	virtual.Run(t, func(t *testing.T) {
		addrs := gateways(t)
		dial(t, addrs[0]).expect("set hot 0\r\n", "+OK")
		repeatUntil(t, slices.Repeat(addrs, 8), "incr hot;incr hot")
		for _, addr := range addrs {
			w := dial(t, addr)
			w.matches("expire hot 1000", ":1")
			w.matches("multi;incr hot;expire hot 1000;exec", `.OK :\d+ :1`)
			w.matches("watch cold;multi;get hot;set cold 1;exec", `.OK .OK \d+ .OK`)
			w.matches(`eval "return redis.call('incr', 'hot') - redis.call('incr', 'hot')" 0`, ":-1")
			w.matches("set a 1;get hot;set b 1", `.OK \d+ .OK`)
		}
	})
}

// TestAReadOfManyKeysIsAtomic: it needs several batches, and the key that moves is always in one of them.
func TestAReadOfManyKeysIsAtomic(t *testing.T) {
	testkit.SkipIfShort(t)
	virtual.Run(t, func(t *testing.T) {
		addrs := gateways(t)
		w := dial(t, addrs[0])
		w.expect("set x 1\r\n", "+OK")
		repeatUntil(t, addrs[1:2], "rename x y")
		repeatUntil(t, addrs[2:], "rename y x")
		for range 10 {
			w.expect(encode(slices.Concat([]string{"exists", "x"}, manyKeys(10_500), []string{"y"})...), ":1")
		}
	})
}

// TestATransactionReadsOnlyWhatItNeeds: together, the values are larger than an answer may be.
func TestATransactionReadsOnlyWhatItNeeds(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		w := dial(t, serve(t, redis.Config{Store: newMemoryStore().store(), Limits: kv.Limits{AnswerBytes: 100}}).Addr().String())
		for commands, want := range map[string]string{
			"multi;del a b;set c 1;exec":        ".OK :2 .OK",
			"multi;incr n;set a 1;set b 1;exec": `.OK :\d .OK .OK`,
			"watch a b;multi;incr n;exec":       `.OK .OK :\d`,
		} {
			w.expect(encode("mset", "a", strings.Repeat("x", 500), "b", strings.Repeat("x", 500)), "+OK")
			w.matches(commands, want)
		}
	})
}
