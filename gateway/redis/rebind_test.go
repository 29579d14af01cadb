package redis_test

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/coordinator/admin"
	messages "github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/gateway/redis"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
)

// reloader replaces the bucket of database 0 in a real cluster. Database 1 has the old contents, and 2 the next ones.
type reloader struct {
	t      *testing.T
	c      *coordinator.Coordinator
	spread bool
}

func newReloader(t *testing.T, nodes int) reloader {
	t.Helper()
	c := startNodes(t, nodes).Nodes[0].Coordinator()
	return reloader{t: t, c: c}
}

// load fills database 2 with the keys a to f, and any others.
func (r reloader) load(value int, others ...string) {
	r.t.Helper()
	ctx := r.t.Context()
	testkit.Must(r.t, r.c.CreateBucketWith(ctx, "redis-2", kv.BucketOptions{Spread: r.spread, OneSlot: !r.spread}))
	bucket, err := r.c.OpenBucket(ctx, "redis-2")
	testkit.Must(r.t, err)
	var pairs []kv.Pair
	for _, key := range append(strings.Fields("a b c d e f"), others...) {
		pairs = append(pairs, kv.Pair{Key: key, Value: []byte(strconv.Itoa(value))})
	}
	testkit.Must(r.t, r.c.NewSessions().SetManyFor(ctx, bucket, pairs, 0))
}

// replaceDirectly replaces a bucket without the gateway, and without counting.
func replaceDirectly(ctx context.Context, c *coordinator.Coordinator, name, with string, o kv.ReplaceOptions) error {
	handle, err := c.OpenBucket(ctx, with)
	if err != nil {
		return err
	}
	return admin.Switch(ctx, c.Buckets, messages.BucketRequest{Op: messages.BucketReplace, Name: name, Source: with, ID: handle, ReplaceOptions: o})
}

// publish may run on a goroutine of the server.
func (r reloader) publish() {
	if err := replaceDirectly(r.t.Context(), r.c, "redis", "redis-2", kv.ReplaceOptions{KeepAs: "redis-1"}); err != nil {
		r.t.Error(err)
	}
}

func (r reloader) reload(value int, others ...string) {
	r.t.Helper()
	r.load(value, others...)
	r.publish()
}

func (r reloader) serve() string {
	return serve(r.t, redis.Config{Store: redis.Over(r.c, kv.Linearizable)}).Addr().String()
}

var replyHeaders = regexp.MustCompile(`(?m)^([$*]\d+|\+QUEUED)\r$`)

// run sends commands, which are separated by semicolons, and returns the words of their replies.
func (w *wire) run(commands string) string {
	w.t.Helper()
	w.send(strings.ReplaceAll(commands, ";", "\r\n") + "\r\n")
	var all []string
	for range strings.Count(commands, ";") + 1 {
		all = append(all, strings.Fields(replyHeaders.ReplaceAllString(w.answer(), ""))...)
	}
	return strings.Join(all, " ")
}

// matches runs commands, and compares their replies with a regular expression.
func (w *wire) matches(commands, want string) {
	w.t.Helper()
	if got := w.run(commands); !regexp.MustCompile("^" + want + "$").MatchString(got) {
		w.t.Errorf("%s: got %q, want %q", commands, got, want)
	}
}

// switchingStore publishes the next contents at a chosen call.
type switchingStore struct {
	*coordinator.GatewayWriter
	r      reloader
	calls  atomic.Int64 // counts down to the switch
	partly bool         // only the first key of that call meets the fence
}

func (s *switchingStore) due() bool {
	due := s.calls.Add(-1) == 0
	if due && !s.partly {
		s.r.publish()
	}
	return due && s.partly
}

func (s *switchingStore) States(ctx context.Context, bucket uint64, keys []string, detail coordinator.Detail, buffers *coordinator.Buffers) ([]coordinator.KeyState, error) {
	partly := s.due()
	states, err := coordinator.NewGatewayReader(s.r.c.Reading(kv.Linearizable, nil)).States(ctx, bucket, keys, detail, buffers)
	if err != nil || !partly {
		for i := range states {
			states[i].Recency = coordinator.Recent // so that each command needs its own round
		}
		return states, err
	}
	s.r.publish()
	return states, &coordinator.UnreadError{Keys: []int{0}, Err: kv.ErrNoSuchStore}
}

func (s *switchingStore) SetManyFor(ctx context.Context, bucket uint64, pairs []kv.Pair, ttl time.Duration) error {
	if !s.due() {
		return s.GatewayWriter.SetManyFor(ctx, bucket, pairs, ttl)
	}
	if err := s.GatewayWriter.SetManyFor(ctx, bucket, pairs[1:], ttl); err != nil {
		return err
	}
	s.r.publish()
	outcomes := slices.Repeat([]kv.Outcome{kv.OutcomeApplied}, len(pairs))
	outcomes[0] = kv.OutcomeNotApplied
	return &kv.BatchError{Op: "set-many", Outcomes: outcomes, Err: kv.ErrNoSuchStore}
}

func (s *switchingStore) Change(ctx context.Context, bucket uint64, changes []kv.Change) (uint64, error) {
	s.due()
	return s.GatewayWriter.Change(ctx, bucket, changes)
}

func (s *switchingStore) ListFiltered(ctx context.Context, bucket, cursor uint64, f coordinator.Filter) (coordinator.Page, error) {
	s.due()
	return s.r.c.ListFiltered(ctx, bucket, cursor, f)
}

func manyKeys(n int) (keys []string) {
	for i := range n {
		keys = append(keys, strconv.Itoa(i))
	}
	return keys
}

func TestASwitchDuringACommand(t *testing.T) {
	testkit.Slow(t)
	t.Run("one slot", func(t *testing.T) {
		virtual.Run(t, func(t *testing.T) { checkSwitches(t, false) })
	})
	t.Run("spread", func(t *testing.T) {
		virtual.Run(t, func(t *testing.T) { checkSwitches(t, true) })
	})
}

func checkSwitches(t *testing.T, spread bool) {
	r := newReloader(t, 3)
	r.spread = spread
	for _, c := range []struct {
		commands, replies string
		at                int64 // the call of the store that meets the switch; 0 if the switch comes first
		partly            bool
		before, after     string // the values of a and b in the old and the new contents
	}{
		{"get a;incr a;get a;del b;get b", `2 :3 3 :1 \$-1`, 0, false, "1 1", `3 \$-1`},
		{"multi;set a 7;set b 8;exec", ".OK .OK .OK", 0, false, "1 1", "7 8"},
		{"hset h f v;hgetall h", ":1 f v", 0, false, "1 1", "2 2"},
		{"info keyspace", ".*db0:keys=6,.*", 0, false, "1 1", "2 2"},
		{"flushdb", ".OK", 0, false, "1 1", `\$-1 \$-1`},
		{"mget a b", "2 2", 1, true, "1 1", "2 2"},
		{"get a;get b", "2 2", 1, true, "1 1", "2 2"},
		{"get a;get b", "1 2", 2, false, "1 1", "2 2"},
		{"multi;get a;get b;exec", ".OK 2 2", 2, false, "1 1", "2 2"},
		{"dbsize", ":6", 2, false, "1 1", "2 2"},
		{"keys *", "([a-f] ?){6}", 2, false, "1 1", "2 2"},
		{"flushdb", "-ERR try again: .*", 2, false, ".*", "2 2"},
		{"append a x", ":2", 1, false, "1 1", "2x 2"},
		{"multi;get a;append a x;exec", ".OK 2 :2", 1, false, "1 1", "2x 2"},
		{`eval "return redis.call('incr', KEYS[1])" 1 a;get a`, ":3 3", 1, false, "1 1", "3 2"},
		{"watch z;multi;set z 1;exec", `.OK .OK \*-1`, 1, false, "1 1", "2 2"},
		{"set a 7;set b 8", ".OK .OK", 1, true, "1 8", "7 2"},
		{"mset a 7 b 8", "-ERR try again: .*", 1, true, "1 8", "2 2"},
		{"multi;set a 7;set b 8;exec", ".OK -ERR try again: .* .OK", 1, true, "1 8", "2 2"},
	} {
		if !spread && (c.partly || c.at > 1) { // these need several shards
			continue
		}
		t.Log(c.commands)
		r.reload(1, manyKeys(100)...) // every shard has some
		r.load(2)
		s := &switchingStore{GatewayWriter: coordinator.NewGatewayWriter(r.c, r.c.NewSessions()), r: r, partly: c.partly}
		store := redis.Over(r.c, kv.Linearizable)
		store.Read, store.Search = s, s
		store.Write, store.Change = s, s
		w := dial(t, serve(t, redis.Config{Store: store, Batches: spread, TagOrder: spread}).Addr().String())
		w.matches("select 2;get a;select 0;get a", ".OK 2 .OK 1") // fills the cache of names
		s.calls.Store(c.at)
		if c.at == 0 {
			r.publish()
		}
		w.matches(c.commands, c.replies)
		w.matches("mget a b", c.after)
		w.matches("select 1;mget a b", ".OK "+c.before)
		w.matches("select 2;get a", `.OK \$-1`)
	}
}

// TestARefusalEndsWithTheMoveIntoOneSlot: no other command has shown the server that its handle is outdated.
func TestARefusalEndsWithTheMoveIntoOneSlot(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		r := newReloader(t, 1)
		r.spread = true
		r.reload(1)
		clients := make(map[*wire]string)
		for _, commands := range []string{"mset a 1 b 2", "multi;set a 1;set b 2;exec", `eval "redis.call('set', 'a', 1) return redis.call('set', 'b', 2)" 0`} {
			w := dial(t, r.serve())
			w.matches(commands, ".* cannot be atomic, .*")
			clients[w] = commands
		}
		r.spread = false
		r.reload(1)
		for w, commands := range clients {
			w.matches(commands, `(\+OK ?)+`)
		}
	})
}

func TestWatchesAndCursorsBelongToTheOldContents(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		r := newReloader(t, 1)
		r.reload(1, manyKeys(1500)...)
		w := dial(t, r.serve())
		cursor, _, _ := strings.Cut(w.run("scan 0"), " ")
		w.matches("watch z", ".OK")
		r.reload(2)
		w.matches("get a;multi;set z 1;exec", `2 .OK \*-1`)
		// The same contents return, which rules out that two buckets have the same tag by chance.
		testkit.Must(t, replaceDirectly(t.Context(), r.c, "redis", "redis-1", kv.ReplaceOptions{}))
		if got := len(strings.Fields(w.run("scan "+cursor+" count 5000"))) - 1; cursor == "0" || got != 1506 {
			t.Errorf("cursor %s returns %d keys, want all 1506", cursor, got)
		}
		testkit.Must(t, r.c.DeleteBucket(t.Context(), "redis"))
		w.matches("get a;incr a", `\$-1 :1`)
	})
}

func TestNotificationsContinueAfterASwitch(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		r := newReloader(t, 1)
		addr := r.serve()
		caching := tracker(t, addr, "")
		subscribe := func() *wire {
			w := dial(t, addr)
			w.run("subscribe __keyspace@0__:k")
			return w
		}
		subscriber := subscribe()
		for value := range 3 { // the first load takes a free name
			caching.run("get a") // a client that has read nothing is not notified
			r.reload(value)
			caching.expect("", dropAll)
			subscriber.ended() // it gets no events for the replacement
			subscriber = subscribe()
			caching.expect("get k\r\n", "_")
			dial(t, addr).matches("set k 1", ".OK")
			caching.expect("", changed("k"))
			subscriber.expect("", message("*", "message", "__keyspace@0__:k", "set"))
		}
	})
}

func TestClientsRaceWithSwitches(t *testing.T) {
	testkit.Slow(t)
	virtual.Run(t, func(t *testing.T) {
		r := newReloader(t, 3)
		r.reload(100)
		addr := r.serve()
		var stopped atomic.Bool
		var clients sync.WaitGroup
		stop := func() {
			stopped.Store(true)
			clients.Wait()
		}
		defer stop()
		for commands, whole := range map[string]bool{
			"mget a b c d e f": true, "multi;get a;get b;mget c d e f;exec": true, "get a;get b;get c;get d;get e;get f": false,
		} {
			w := dial(t, addr)
			clients.Go(func() {
				for last := "100"; !stopped.Load(); {
					got := strings.Fields(strings.TrimPrefix(w.run(commands), "+OK"))
					if len(got) != 6 || got[0] < last || !slices.IsSorted(got) || whole && got[0] != got[5] {
						t.Errorf("%s: got %q after %s", commands, got, last)
						return
					}
					last = got[5]
				}
			})
		}
		sent, writer := 0, dial(t, addr)
		clients.Go(func() {
			for ; !stopped.Load(); sent += 3 {
				writer.matches("incr x;incr y;append z .", `:\d+ :\d+ :\d+`)
			}
		})
		applied, w := 0, dial(t, addr)
		count := func(db int) {
			var x, y, z int
			_, err := fmt.Sscanf(w.run(fmt.Sprintf("select %d;incrby x 0;incrby y 0;strlen z", db)), "+OK :%d :%d :%d", &x, &y, &z)
			testkit.Must(t, err)
			applied += x + y + z
		}
		for value := 101; value <= 120; value++ {
			r.reload(value)
			count(1)
		}
		stop()
		count(0)
		if applied != sent {
			t.Errorf("all contents together have %d writes, want %d", applied, sent)
		}
	})
}
