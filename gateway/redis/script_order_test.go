package redis_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/gateway/redis"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
)

// rounds is a store that records the keys of each call that removes or changes them.
type rounds struct {
	*memoryStore
	calls []string // guarded by mu
}

func (r *rounds) note(keys ...string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.calls = append(r.calls, strings.Join(keys, " "))
}

// take returns the calls since the last time.
func (r *rounds) take() (calls []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	calls, r.calls = r.calls, nil
	return calls
}

func (r *rounds) Remove(ctx context.Context, bucket uint64, keys []string) (int, error) {
	r.note(keys...)
	return r.memoryStore.Remove(ctx, bucket, keys)
}

func (r *rounds) Change(ctx context.Context, bucket uint64, changes []kv.Change) (uint64, error) {
	r.note(changes[0].Key)
	return r.memoryStore.Change(ctx, bucket, changes)
}

func (r *rounds) ChangeEach(ctx context.Context, bucket uint64, sets []coordinator.ChangeSet) {
	var keys []string
	for _, set := range sets {
		keys = append(keys, set.Changes[0].Key)
	}
	r.note(keys...)
	r.memoryStore.ChangeEach(ctx, bucket, sets)
}

func serveRounds(t *testing.T, m *memoryStore, cfg redis.Config) (*wire, *rounds) {
	r := &rounds{memoryStore: m}
	cfg.Store = r.store()
	cfg.Store.Write, cfg.Store.Change = r, r
	return dial(t, serve(t, cfg).Addr().String()), r
}

// forKeys repeats a command for the keys k0, k1 and so on, which replace #.
func forKeys(n int, command string) (pipeline string, keys []string) {
	var b strings.Builder
	for i := range n {
		keys = append(keys, fmt.Sprint("k", i))
		b.WriteString(strings.ReplaceAll(command, "#", keys[i]) + "\r\n")
	}
	return b.String(), keys
}

func times(n int, reply string) []string { return slices.Repeat([]string{reply}, n) }

func checkCalls(t *testing.T, r *rounds, want ...string) {
	t.Helper()
	if got := r.take(); !slices.Equal(got, want) {
		t.Errorf("the store got %.300q, want %.300q", got, want)
	}
}

const countScript = `eval "return redis.call('incr', KEYS[1])" 1 #`

// TestScriptRepliesLeaveAtOnce: each commit waits until the client has the previous reply.
func TestScriptRepliesLeaveAtOnce(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		w, r := serveRounds(t, newSpreadStore(), redis.Config{})
		pipeline, keys := forKeys(40, countScript)
		next := make(chan struct{}, 1)
		defer close(next)
		r.before = func([]kv.Change) error {
			<-next
			return nil
		}
		w.send(pipeline)
		for range keys {
			next <- struct{}{}
			if got := w.answer(); got != ":1\r\n" {
				t.Fatalf("got %q", got)
			}
		}
		checkCalls(t, r, keys...)
	})
}

// TestPipelinesShareACommit: in one slot, or by tag, scripts and deletes need no round of their own.
func TestPipelinesShareACommit(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		counts, keys := forKeys(20, countScript)
		deletes, _ := forKeys(20, "del #")
		for commit, m := range map[string]*memoryStore{"k0": newMemoryStore(), strings.Join(keys, " "): newSpreadStore()} {
			w, r := serveRounds(t, m, redis.Config{TagOrder: commit != "k0"})
			w.expect(counts+counts, append(times(20, ":1"), times(20, ":2")...)...)
			checkCalls(t, r, commit)
			w.expect(deletes, times(20, ":1")...)
			checkCalls(t, r, commit)
		}
	})
}

// TestTagOrderWithIrregularScripts: a script that fails changes nothing, one may use further keys of its tag, and the
// commands around them on that tag are applied once and in order.
func TestTagOrderWithIrregularScripts(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		for _, others := range []int{0, 20} {
			w, _ := serveRounds(t, newSpreadStore(), redis.Config{TagOrder: true})
			counts, _ := forKeys(others, countScript)
			eval := func(text string) string { return encode("eval", text, "1", "{t}a") }
			w.expect("incr {t}a\r\n"+
				eval("redis.call('incr', KEYS[1]) redis.call('lpush', KEYS[1], 1)")+
				eval("redis.call('incr', KEYS[1]) return redis.call('incr', '{t}b')")+
				eval("return redis.call('incr', 'elsewhere')")+
				"incr {t}b\r\nget {t}a\r\n"+counts,
				append([]string{
					":1", "-ERR 'lpush' is not supported in scripts: only commands on strings and hashes are. Nothing was changed", ":1",
					"-ERR the script" + refusedSlots + orTag,
					":2", "$1\r\n2",
				}, times(others, ":1")...)...)
		}
	})
}

// TestSlowPipelinesEndWhenTheNodeStops: commands that have not begun are refused in time, so no outcome is unknown.
func TestSlowPipelinesEndWhenTheNodeStops(t *testing.T) {
	t.Parallel()
	for name, command := range map[string]string{"scripts": `eval "return redis.call('incr',KEYS[1])" 1 #`, "steps": "append # x"} {
		t.Run(name, func(t *testing.T) {
			virtual.Run(t, func(t *testing.T) {
				m := newSpreadStore()
				m.before = func([]kv.Change) error {
					time.Sleep(100 * time.Millisecond)
					return nil
				}
				s := serve(t, redis.Config{Store: m.store()})
				w := dial(t, s.Addr().String())
				pipeline, keys := forKeys(80, command)
				w.expect(pipeline, ":1")
				testkit.Must(t, s.Shutdown(t.Context()))
				for _, key := range keys[1:] {
					got := w.answer()
					if _, applied := m.row(key); applied != (got == ":1\r\n") || !applied && !strings.HasSuffix(got, "was not executed\r\n") {
						t.Errorf("%s: got %q, but applied is %v", key, got, applied)
					}
				}
				if len(m.rows) == len(keys) {
					t.Error("the node waited for the whole pipeline")
				}
			})
		})
	}
}
