//go:build linux

package pods

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
)

const (
	clients = 2
	// batchKeys is enough for almost every batch to include all shards, so that clients notice if any shard pauses.
	batchKeys = 64
	// callTick limits the load so that it does not slow down the nodes.
	callTick = 25 * time.Millisecond
)

// load runs clients that write and read their own keys, and checks that they read what they wrote.
type load struct {
	t       *testing.T
	host    *machine
	dir     string // the Secret's volume in applications
	clients []*user

	stop func() // stops the clients and waits for them

	calling sync.RWMutex // held for reading during calls

	mu    sync.Mutex // guards calls
	calls calls
}

// user is one client.
type user struct {
	*client.Client
	bucket *client.Bucket
	prefix string
	many   atomic.Int64 // the last value of all batch keys
	one    atomic.Int64 // the last value written to a single key
}

// connect opens clients with the Secret for applications, and creates a bucket.
func connect(k *kubernetes) *load {
	k.t.Helper()
	dir := k.t.TempDir()
	testkit.Must(k.t, project(dir, k.api.Secret(k.set.Metadata.Name+"-client"), os.Getgid()))
	cfg, err := client.LoadConfig(filepath.Join(dir, "client.toml"))
	testkit.Must(k.t, err)
	cfg.Timeout = stepTimeout
	log, err := os.Create(filepath.Join(k.logs, "clients.log"))
	testkit.Must(k.t, err)
	k.t.Cleanup(func() { testkit.Must(k.t, log.Close()) })
	cfg.Logger = slog.New(slog.NewTextHandler(log, nil))
	l := &load{t: k.t, host: k.host, dir: dir}
	for i := range clients {
		c, err := client.Open(k.t.Context(), cfg)
		testkit.Must(k.t, err)
		k.t.Cleanup(func() { testkit.Must(k.t, c.Close()) })
		if i == 0 {
			testkit.Must(k.t, c.CreateBucket(k.t.Context(), "pods"))
		}
		u := &user{Client: c, prefix: fmt.Sprintf("%d-", i)}
		u.bucket, err = c.Bucket(k.t.Context(), "pods")
		testkit.Must(k.t, err)
		testkit.Must(k.t, u.writeMany(k.t.Context()))
		testkit.Must(k.t, u.writeOne(k.t.Context()))
		l.clients = append(l.clients, u)
	}
	return l
}

func (l *load) start() {
	ctx, cancel := context.WithCancel(l.t.Context())
	var all sync.WaitGroup
	for _, u := range l.clients {
		for what, f := range map[string]func(context.Context) error{
			"read of many": u.readMany, "read of one": u.readOne, "write of many": u.writeMany, "write of one": u.writeOne,
		} {
			all.Go(func() { l.repeat(ctx, what, f) })
		}
	}
	l.stop = func() { cancel(); all.Wait() }
	l.t.Cleanup(l.stop)
}

// repeat repeats a call until ctx ends.
func (l *load) repeat(ctx context.Context, what string, f func(context.Context) error) {
	tick := time.NewTicker(callTick)
	defer tick.Stop()
	for {
		l.calling.RLock()
		c := call{what: what, began: time.Now()}
		c.err = f(context.WithoutCancel(ctx))
		c.took = time.Since(c.began)
		l.calling.RUnlock()
		l.mu.Lock()
		l.calls = append(l.calls, c)
		l.mu.Unlock()
		if c.err != nil {
			l.t.Errorf("%v", c)
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

func (u *user) writeMany(ctx context.Context) error {
	value := u.many.Load() + 1
	pairs := make([]kv.Pair, batchKeys)
	for i, key := range u.keys() {
		pairs[i] = kv.Pair{Key: key, Value: strconv.AppendInt(nil, value, 10)}
	}
	err := u.bucket.SetMany(ctx, pairs)
	u.many.Store(value)
	return err
}

func (u *user) keys() []string {
	keys := make([]string, batchKeys)
	for i := range keys {
		keys[i] = u.prefix + strconv.Itoa(i)
	}
	return keys
}

func (u *user) readMany(ctx context.Context) error {
	want, keys := u.many.Load(), u.keys()
	got, err := u.bucket.GetMany(ctx, keys)
	if err != nil {
		return err
	}
	for i, p := range got {
		if p == nil {
			return fmt.Errorf("key %s: missing, want %d", keys[i], want)
		}
		if err := atLeast(want, keys[i], p.Value); err != nil {
			return err
		}
	}
	return nil
}

func (u *user) writeOne(ctx context.Context) error {
	value := u.one.Load() + 1
	err := u.bucket.Set(ctx, u.singleKey(value), strconv.AppendInt(nil, value, 10))
	u.one.Store(value)
	return err
}

// singleKey returns the key for a value. Successive values use different keys, so that all shards get writes.
func (u *user) singleKey(value int64) string {
	return u.prefix + "single-" + strconv.FormatInt(value%batchKeys, 10)
}

func (u *user) readOne(ctx context.Context) error {
	want := u.one.Load()
	key := u.singleKey(want)
	got, _, err := u.bucket.Get(ctx, key)
	if err != nil {
		return err
	}
	return atLeast(want, key, got)
}

// atLeast returns an error if a value is older than the last one acknowledged before the read.
func atLeast(want int64, key string, value []byte) error {
	if got, err := strconv.ParseInt(string(value), 10, 64); err != nil || got < want {
		return fmt.Errorf("key %s: got %q, want %d or more", key, value, want)
	}
	return nil
}

// during runs f and returns the calls that began meanwhile, after they have ended.
func (l *load) during(f func()) calls {
	l.mu.Lock()
	l.calls = nil
	l.mu.Unlock()
	f()
	l.calling.Lock()
	defer l.calling.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	for i, c := range l.calls {
		if c.took > machineSlow {
			l.calls[i].stalled = l.host.stalled(c.began, c.began.Add(c.took))
		}
	}
	return l.calls
}

// check reads what was written, after stop.
func (l *load) check() {
	l.t.Helper()
	for _, u := range l.clients {
		testkit.Must(l.t, u.readMany(l.t.Context()))
		testkit.Must(l.t, u.readOne(l.t.Context()))
	}
}
