package interop

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
)

// goRedis is github.com/redis/go-redis.
type goRedis struct{}

func (goRedis) open(t *testing.T, e endpoint, o redis.Options) *redis.Client {
	t.Helper()
	o.Addr, o.Username, o.Password = e.addr, e.user, e.secret
	if e.ca != "" {
		pem, err := os.ReadFile(e.ca)
		must(t, err)
		roots := x509.NewCertPool()
		roots.AppendCertsFromPEM(pem)
		o.TLSConfig = &tls.Config{RootCAs: roots}
	}
	if e.sentinels {
		return redis.NewFailoverClient(&redis.FailoverOptions{
			MasterName: "mymaster", SentinelAddrs: strings.Split(e.addr, ","), SentinelUsername: e.user, SentinelPassword: e.secret,
			Username: e.user, Password: e.secret, TLSConfig: o.TLSConfig, Protocol: o.Protocol, MaxRetries: o.MaxRetries,
		})
	}
	return redis.NewClient(&o)
}

func (g goRedis) check(t *testing.T, e endpoint) {
	for _, version := range []int{3, 2} { // 3 is the default
		r := g.open(t, e, redis.Options{Protocol: version})
		g.values(t, r)
		g.transactions(t, r)
		g.hashes(t, r)
		must(t, r.Close())
	}
}

func (goRedis) values(t *testing.T, r *redis.Client) {
	ctx := t.Context()
	blob := "go:\x00\xff\r\n\x80"
	must(t, r.Set(ctx, blob, blob, 0).Err())
	equal(t, "bytes", r.Get(ctx, blob).Val(), blob)
	must(t, r.MSet(ctx, "go:b", 1, "go:c", 2, "go:d", 3).Err())
	equal(t, "mget", fmt.Sprint(r.MGet(ctx, "go:b", "go:none", "go:d").Val()), "[1 <nil> 3]")
	equal[error](t, "a missing key", r.Get(ctx, "go:none").Err(), redis.Nil)

	const many = 1000
	pipe := r.Pipeline()
	for i := range many {
		pipe.Set(ctx, fmt.Sprint("go:many:", i), i, 0)
	}
	got := make([]*redis.StringCmd, many)
	for i := range got {
		got[i] = pipe.Get(ctx, fmt.Sprint("go:many:", i))
	}
	_, err := pipe.Exec(ctx)
	must(t, err)
	for i := range got {
		equal(t, "pipeline", got[i].Val(), strconv.Itoa(i))
	}

	found := make(map[string]bool)
	pages := r.Scan(ctx, 0, "go:many:*", 100).Iterator()
	for pages.Next(ctx) {
		equal(t, "a key is listed twice: "+pages.Val(), found[pages.Val()], false)
		found[pages.Val()] = true
	}
	must(t, pages.Err())
	equal(t, "scan", len(found), many)

	must(t, r.Set(ctx, "go:brief", 1, time.Minute).Err())
	if ttl := r.PTTL(ctx, "go:brief").Val(); ttl <= 0 || ttl > time.Minute {
		t.Errorf("got %v, want at most a minute", ttl)
	}
	must(t, r.PExpire(ctx, "go:brief", 100*time.Millisecond).Err())
	for r.Exists(ctx, "go:brief").Val() != 0 { // the test's deadline ends it
		time.Sleep(20 * time.Millisecond)
	}
	must(t, r.Del(ctx, blob, "go:b", "go:c", "go:d").Err())
}

func (goRedis) transactions(t *testing.T, r *redis.Client) {
	ctx := t.Context()
	set := func(tx *redis.Tx) error {
		_, err := tx.TxPipelined(ctx, func(p redis.Pipeliner) error { return p.Set(ctx, "go:a", "mine", 0).Err() })
		return err
	}
	equal[error](t, "lost lock", r.Watch(ctx, func(tx *redis.Tx) error {
		must(t, r.Set(ctx, "go:a", "changed", 0).Err())
		return set(tx)
	}, "go:a"), redis.TxFailedErr)
	must(t, r.Watch(ctx, set, "go:a"))
	equal(t, "lock", r.Get(ctx, "go:a").Val(), "mine")

	counts, err := r.TxPipelined(ctx, func(p redis.Pipeliner) error {
		p.Set(ctx, "go:x", 1, time.Minute)
		p.Incr(ctx, "go:y")
		return p.Incr(ctx, "go:x").Err()
	})
	must(t, err)
	equal(t, "several keys", fmt.Sprint(counts[1:]), "[incr go:y: 1 incr go:x: 2]")
	must(t, r.Del(ctx, "go:a", "go:x", "go:y").Err())
}

func (goRedis) hashes(t *testing.T, r *redis.Client) {
	ctx := t.Context()
	equal(t, "hset", r.HSet(ctx, "go:hash", "a", "ä", "b", 2).Val(), 2)
	equal(t, "hmget", fmt.Sprint(r.HMGet(ctx, "go:hash", "b", "none").Val()), "[2 <nil>]")
	equal(t, "hgetall", fmt.Sprint(r.HGetAll(ctx, "go:hash").Val()), "map[a:ä b:2]")
	equal(t, "hdel", r.HDel(ctx, "go:hash", "a", "b").Val(), 2)
}

func equal[T comparable](t *testing.T, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Errorf("%s: got %v, want %v", what, got, want)
	}
}

func (g goRedis) count(t *testing.T, e endpoint, keys string, once bool, made *progress) func() counted {
	var o redis.Options
	if once {
		o.MaxRetries = -1
	}
	finish := t.Context() // outlives ctx, so that the last calls succeed, too
	ctx, stop := context.WithCancel(finish)
	var c counted
	var workers sync.WaitGroup
	work := func(s *sums, kind string, increment func(*redis.Client, string) error) {
		r := g.open(t, e, o)
		workers.Go(func() {
			defer func() {
				if err := r.Close(); err != nil {
					t.Error(err)
				}
			}()
			for n := 0; ctx.Err() == nil; n++ {
				if err := increment(r, counter(keys, kind, n%counters)); !errors.Is(err, redis.TxFailedErr) {
					s.note(t, "go-redis", err)
					if err == nil {
						made.add(kind)
					}
				} // else another client was faster
				time.Sleep(2 * time.Millisecond)
			}
		})
	}
	work(&c.Incr, "incr", func(r *redis.Client, key string) error { return r.Incr(finish, key).Err() })
	work(&c.Lock, "lock", func(r *redis.Client, key string) error {
		return r.Watch(finish, func(tx *redis.Tx) error {
			n, err := tx.Get(finish, key).Int()
			if err != nil && !errors.Is(err, redis.Nil) {
				return err
			}
			_, err = tx.TxPipelined(finish, func(p redis.Pipeliner) error { return p.Set(finish, key, n+1, 0).Err() })
			return err
		}, key)
	})
	return func() counted {
		stop()
		workers.Wait()
		return c
	}
}
