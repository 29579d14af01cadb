package redis_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/gateway/redis"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
)

// spy is a real store that counts its reads, and lets a test act while it reads.
type spy struct {
	redis.Store
	reads  atomic.Int32
	during atomic.Pointer[func()] // runs once, after the next read has got all keys but its first
}

func spyOn(t *testing.T) (s *spy, spied, other *wire) {
	s = &spy{Store: spreadNode(t)}
	store := s.Store
	store.Read = s
	return s, dial(t, serve(t, redis.Config{Store: store}).Addr().String()), dial(t, serve(t, redis.Config{Store: s.Store}).Addr().String())
}

func (s *spy) States(ctx context.Context, bucket uint64, keys []string, detail coordinator.Detail, buffers *coordinator.Buffers) ([]coordinator.KeyState, error) {
	s.reads.Add(1)
	states, err := s.Read.States(ctx, bucket, keys, detail, buffers)
	if during := s.during.Swap(nil); during != nil && err == nil {
		(*during)()
		late, err := s.Read.States(ctx, bucket, keys[:1], detail, nil)
		if err == nil && late[0].Version != states[0].Version {
			states[0] = coordinator.KeyState{Item: late[0].Item, Recency: coordinator.Recent}
		}
		return states, err
	}
	return states, err
}

// TestReadsAreInOrder: the shard of the first key answers last, after another client has changed both keys.
func TestReadsAreInOrder(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s, w, writer := spyOn(t)
		for _, c := range []struct{ change, reply, flag string }{{"set flag new", "+OK", "$3\r\nnew"}, {"del flag", ":1", "$-1"}} {
			writer.expect("set flag old\r\nset data old\r\n", "+OK", "+OK")
			change := func() {
				writer.expect("set data new\r\n", "+OK")
				writer.expect(c.change+"\r\n", c.reply)
			}
			s.during.Store(&change)
			w.expect("get flag\r\nget data\r\n", c.flag, "$3\r\nnew")
		}
	})
}

// TestAReadAcrossSlotsIsOfOneMoment: the same for the keys of one command or transaction.
func TestAReadAcrossSlotsIsOfOneMoment(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s, w, writer := spyOn(t)
		for read, want := range map[string]string{"mget flag data": "new new", "multi;get flag;get data;exec": `\+OK new new`} {
			writer.run("set flag old;set data old")
			change := func() { writer.run("set data new;set flag new") }
			s.during.Store(&change)
			w.matches(read, want)
		}

		var change func()
		change = func() {
			writer.run("append flag x")
			s.during.Store(&change)
		}
		s.during.Store(&change)
		w.expect("mget flag data\r\n", "-ERR 'mget'"+refusedSlots+orBatch)
	})
}

// TestUnchangedKeysAreReadOnce: order costs nothing while keys don't change, whether they exist or not.
func TestUnchangedKeysAreReadOnce(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s, w, writer := spyOn(t)
		var fill, pipeline strings.Builder
		var replies []string
		for i := range 30 {
			fmt.Fprintf(&fill, "hset h%d f v\r\n", i)
			fmt.Fprintf(&pipeline, "hmget h%d f\r\nget none%d\r\n", i, i)
			replies = append(replies, "*1\r\n$1\r\nv", "$-1")
		}
		writer.expect(fill.String(), strings.Fields(strings.Repeat(":1 ", 30))...)
		testkit.Eventually(t, func() string { // until the cluster has reached the newest format
			before := s.reads.Load()
			w.expect(pipeline.String(), replies...)
			if n := s.reads.Load() - before; n != 1 {
				return fmt.Sprintf("%d rounds, want 1", n)
			}
			return ""
		})
	})
}

// TestCombinedWritesAreExact: clients whose pipelines change the same keys, so that shared commits conflict, lose no update.
func TestCombinedWritesAreExact(t *testing.T) {
	t.Parallel()
	t.Run("one slot", func(t *testing.T) {
		virtual.Run(t, func(t *testing.T) { checkCombinedWrites(t, redis.Config{Store: node(t)}) })
	})
	t.Run("spread", func(t *testing.T) {
		virtual.Run(t, func(t *testing.T) { checkCombinedWrites(t, redis.Config{Store: spreadNode(t), TagOrder: true}) })
	})
}

func checkCombinedWrites(t *testing.T, cfg redis.Config) {
	addr, other := serve(t, cfg).Addr().String(), serve(t, cfg).Addr().String()
	const (
		clients = 8
		rounds  = 3
		keys    = 40
	)
	var pipeline strings.Builder
	for i := range keys {
		fmt.Fprintf(&pipeline, "incr n%d\r\nexpire n%d 1000\r\nhincrby h%d f 1\r\n", i, i, i)
		pipeline.WriteString(encode("eval", "return redis.call('incr', KEYS[1])", "1", fmt.Sprint("s", i)))
	}
	var all sync.WaitGroup
	var seen sync.Map
	for range clients {
		w := dial(t, addr)
		addr, other = other, addr
		all.Go(func() {
			for range rounds {
				w.send(pipeline.String())
				for i := range 4 * keys {
					got := w.answer()
					if _, twice := seen.LoadOrStore(fmt.Sprint(i, got), true); got[0] != ':' || twice && i%4 != 1 {
						t.Errorf("command %d: the reply %q is an error, or another command got it too", i, got)
					}
				}
			}
		})
	}
	all.Wait()
	w, sum := dial(t, addr), fmt.Sprint("$2\r\n", clients*rounds)
	for i := range keys {
		w.expect(fmt.Sprintf("get n%d\r\nhget h%d f\r\nget s%d\r\n", i, i, i), sum, sum, sum)
	}
}

// TestASpreadDatabaseKeepsTheOrder: the lock is still held when the counter is written.
func TestASpreadDatabaseKeepsTheOrder(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		m := newSpreadStore()
		var unlocked atomic.Bool
		m.before = func([]kv.Change) error { // the caller holds the store's lock
			m.mu.Unlock()
			time.Sleep(20 * time.Millisecond) // a delete that does not wait would be done by now
			m.mu.Lock()
			if _, held := m.row("lock"); !held {
				unlocked.Store(true)
			}
			return nil
		}
		w := dial(t, serve(t, redis.Config{Store: m.store()}).Addr().String())
		w.expect("set lock 1\r\n", "+OK")
		w.expect("hset counter f 1\r\ndel lock\r\n", ":1", ":1")
		w.expect("set lock 1\r\n", "+OK")
		w.expect("hset counter f 2\r\nset other 1\r\ndel lock\r\n", ":0", "+OK", ":1")
		if unlocked.Load() {
			t.Error("the lock was released before the write")
		}
	})
}

// TestNothingOvertakesAnUnknownWrite: such a write may still be applied, so the lock stays until the client knows.
func TestNothingOvertakesAnUnknownWrite(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		const (
			unknown = "-ERR the write may or may not have been applied: set of 1 key: outcome unknown"
			refused = "-TRYAGAIN an earlier write of this pipeline may still be applied, and this command must not overtake it; nothing was changed"
		)
		for _, c := range []struct {
			store       *memoryStore
			tagOrder    bool
			other, lock string
		}{{newMemoryStore(), false, refused, refused}, {newMemoryStore(), true, refused, refused}, {newSpreadStore(), false, refused, refused}, {newSpreadStore(), true, "+OK", "$1\r\n1"}} {
			store := c.store.store()
			store.Write = keyFailures{c.store}
			w := dial(t, serve(t, redis.Config{Store: store, TagOrder: c.tagOrder}).Addr().String())
			w.expect("set lock 1\r\n", "+OK")
			w.expect("set unknown 1\r\n"+encode("eval", "return redis.call('del', 'lock')", "0")+"ping\r\nset {unknown}2 1\r\nget unknown\r\nset other 1\r\nget lock\r\n",
				unknown, refused, "+PONG", refused, refused, c.other, c.lock)
			w.expect("del lock\r\n", ":1")
		}
	})
}

// TestCombinedWritesDoNotStarve: another client changes the counter before every commit, which a plain INCR survives.
func TestCombinedWritesDoNotStarve(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		m := newMemoryStore()
		m.before = func([]kv.Change) error { return kv.ErrConflict }
		dial(t, serve(t, redis.Config{Store: m.store()}).Addr().String()).expect("incr n\r\nget n\r\nping\r\n", ":1", "$1\r\n1", "+PONG")
	})
}

// TestAnExpiryThatPassesInAPipeline: the old value is gone even if the new one expires before it is written.
func TestAnExpiryThatPassesInAPipeline(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s, w, _ := spyOn(t)
		w.expect("set k old\r\n", "+OK")
		end := time.Now().Add(100 * time.Millisecond)
		wait := func() { time.Sleep(time.Until(end) + time.Millisecond) }
		s.during.Store(&wait)
		w.expect(fmt.Sprintf("get a\r\nappend a x\r\nset k new pxat %d\r\n", end.UnixMilli()), "$-1", ":1", "+OK")
		w.expect("get k\r\n", "$-1")
	})
}
