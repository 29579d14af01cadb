package redis_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/gateway/redis"
	"github.com/manykv/manykv/internal/resp"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
)

// readingWriter calls before ahead of each commit of a bulk.
type readingWriter struct {
	to     redis.Store
	before func(ctx context.Context, bucket uint64)
}

func (w readingWriter) Change(ctx context.Context, bucket uint64, changes []kv.Change) (uint64, error) {
	return w.to.Change.Change(ctx, bucket, changes)
}

func (w readingWriter) ChangeEach(ctx context.Context, bucket uint64, sets []coordinator.ChangeSet) {
	w.before(ctx, bucket)
	w.to.Change.ChangeEach(ctx, bucket, sets)
}

// pipelined sends commands at once, whose words contain no spaces, and returns their replies.
func (w *wire) pipelined(commands ...string) (replies []string) {
	w.t.Helper()
	var all []byte
	for _, c := range commands {
		all = resp.AppendCommand(all, strings.Fields(c)...)
	}
	w.send(string(all))
	for range commands {
		replies = append(replies, w.answer())
	}
	return replies
}

func bulkReply(value string) string { return fmt.Sprintf("$%d\r\n%s\r\n", len(value), value) }

// COPY writes the very bytes that its round has read, long after the round has ended.
func TestOtherReadsDoNotChangeAValueThatIsBeingWritten(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		direct := node(t)
		store, commits := direct, make(chan struct{}, 1)
		store.Change = readingWriter{direct, func(ctx context.Context, bucket uint64) {
			var held coordinator.Buffers
			defer held.Release()
			for range 100 {
				if _, err := direct.Read.States(ctx, bucket, []string{"other"}, coordinator.WithTTL, &held); err != nil {
					t.Error(err)
				}
			}
			commits <- struct{}{}
		}}
		w := dial(t, serve(t, redis.Config{Store: store}).Addr().String())
		mine, theirs := strings.Repeat("m", 100), strings.Repeat("t", 100)
		w.pipelined("MSET {a}from " + mine + " other " + theirs)
		w.pipelined("GET missing", "COPY {a}from {a}to")
		if len(commits) == 0 {
			t.Fatal("COPY has not shared the round of GET")
		}
		if got := w.pipelined("GET {a}to")[0]; got != bulkReply(mine) {
			t.Errorf("the copy is %q, want %q", got, mine)
		}
	})
}

func TestConcurrentClientsGetOnlyTheirOwnValues(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		addr := serve(t, redis.Config{Store: node(t)}).Addr().String()
		var all sync.WaitGroup
		for client := range 8 {
			w, key := dial(t, addr), fmt.Sprint("key", client)
			all.Go(func() {
				for _, size := range []int{20, 1000, 100_000} {
					value := strings.Repeat(fmt.Sprint(client), size)
					w.pipelined("SET " + key + " " + value)
					one := bulkReply(value)
					want := one + "*3\r\n" + one + "$-1\r\n" + one + "+OK\r\n+QUEUED\r\n*1\r\n" + one + one + one
					for range 20 {
						got := w.pipelined("GET "+key, "MGET "+key+" missing "+key, "MULTI", "GET "+key, "EXEC",
							"EVAL_RO return(redis.call('GET',KEYS[1])) 1 "+key, "GET "+key)
						if strings.Join(got, "") != want {
							t.Errorf("client %d got %.40q", client, got)
							return
						}
					}
				}
			})
		}
		all.Wait()
	})
}

// The reply to MGET is assembled after all parts of the transaction, and the write needs further reads before that.
func TestOtherReadsDoNotChangeTheValuesOfADividedTransaction(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		direct := spreadNode(t)
		store := direct
		store.Change = readingWriter{direct, func(ctx context.Context, bucket uint64) {
			var held coordinator.Buffers
			defer held.Release()
			for range 100 {
				if _, err := direct.Read.States(ctx, bucket, []string{"other"}, coordinator.WithTTL, &held); err != nil {
					t.Error(err)
				}
			}
		}}
		w := dial(t, serve(t, redis.Config{Store: store, Batches: true}).Addr().String())
		mine, theirs := strings.Repeat("m", 50), strings.Repeat("t", 100)
		w.pipelined("MSET a " + mine + " b " + mine + " other " + theirs)
		got := w.pipelined("MULTI", "MGET a b", "APPEND c x", "EXEC")[3]
		if want := "*2\r\n*2\r\n" + bulkReply(mine) + bulkReply(mine) + ":1\r\n"; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}
