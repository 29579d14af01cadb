package client_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"reflect"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/kvtest"
)

func TestGetPartialReadsTheShardsThatServe(t *testing.T) {
	t.Parallel()
	c := kvtest.StartCluster(t, kvtest.Config{Nodes: 1})
	b := c.Bucket("b")
	var keys, wantMissing, wantUnread []string
	var stored, wantFound []kv.Pair
	for i := range 60 {
		key := fmt.Sprint("k", i%50) // ten are repeated
		pair := kv.Pair{Key: key, Value: []byte("value of " + key)}
		keys = append(keys, key)
		if i%2 == 0 {
			stored = append(stored, pair)
		}
		switch {
		case c.Shard(b, key) == c.Shard(b, "k0"):
			wantUnread = append(wantUnread, key)
		case i%2 == 0:
			wantFound = append(wantFound, pair)
		default:
			wantMissing = append(wantMissing, key)
		}
	}
	testkit.Must(t, b.SetMany(t.Context(), stored))
	bothWays(t, func(t *testing.T, through bool) {
		cfg := c.ClientConfig()
		cfg.Through = through
		own := must(client.Open(t.Context(), cfg))
		defer own.Close()
		b := must(own.Bucket(t.Context(), "b"))
		if found, missing, unread, err := b.GetPartial(t.Context(), keys); !reflect.DeepEqual(found, stored) || len(missing) != 30 || unread != nil || err != nil {
			t.Fatalf("with all shards: got %q, missing %q, unread %q, %v", found, missing, unread, err)
		}
		if found, missing, unread, err := b.GetPartial(t.Context(), []string{"k0", "\xff"}); found != nil || missing != nil || len(unread) != 2 || !errors.Is(err, kv.ErrInvalid) {
			t.Errorf("with an invalid key: got %q, missing %q, unread %q, %v", found, missing, unread, err)
		}

		c.FailShard(b, "k0")
		defer c.Heal()
		timeout := 50 * time.Millisecond
		testkit.Eventually(t, func() string { // a busy machine needs longer for the shard that serves
			timeout *= 2
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			defer cancel()
			found, missing, unread, err := b.GetPartial(ctx, keys)
			if !errors.Is(err, kv.ErrUnavailable) || slices.ContainsFunc(missing, func(key string) bool { return !slices.Contains(wantMissing, key) }) {
				t.Fatalf("got missing %q and %v; want only %q, and %v", missing, err, wantMissing, kv.ErrUnavailable)
			}
			if !reflect.DeepEqual(found, wantFound) || !slices.Equal(missing, wantMissing) || !slices.Equal(unread, wantUnread) {
				return fmt.Sprintf("got %q, missing %q, unread %q", found, missing, unread)
			}
			return ""
		})
		ctx, cancel := context.WithTimeout(t.Context(), timeout)
		defer cancel()
		if pairs, err := b.GetMany(ctx, keys); pairs != nil || !errors.Is(err, kv.ErrUnavailable) {
			t.Errorf("GetMany: got %d pairs and %v, want none", len(pairs), err)
		}
	})
}

// countingConn counts the bytes that it receives.
type countingConn struct {
	*net.TCPConn
	received *atomic.Int64
}

func (c countingConn) Read(b []byte) (int, error) {
	n, err := c.TCPConn.Read(b)
	c.received.Add(int64(n))
	return n, err
}

func TestLargeReadsTransferEachValueOnce(t *testing.T) {
	const valueBytes, count = 100 << 10, 120 // three times what a node sends in one answer
	ctx, writer := t.Context(), openReal(t, false, kv.Limits{})
	keys, pairs := make([]string, count), make([]kv.Pair, count)
	for i := range keys {
		keys[i] = fmt.Sprintf("%04d", i)
		pairs[i] = kv.Pair{Key: keys[i], Value: bytes.Repeat([]byte(keys[i]), valueBytes/4)}
	}
	testkit.Must(t, writer.b.SetBulk(ctx, pairs))
	var received atomic.Int64
	cfg := must(client.LoadConfig(""))
	cfg.Timeout, cfg.Limits = long, kv.Limits{ValueBytes: valueBytes, AnswerBytes: 1 << 20}
	cfg.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, network, address)
		if err != nil {
			return nil, err
		}
		return countingConn{conn.(*net.TCPConn), &received}, nil
	}
	c := must(client.Open(ctx, cfg))
	defer c.Close()
	b := must(c.Bucket(ctx, t.Name()))
	same := func(got *kv.Pair, want kv.Pair) bool { return reflect.DeepEqual(got, &want) }
	repeated := slices.Repeat(keys[:1], 1000)
	for _, read := range []struct {
		name    string
		values  int64
		correct func() bool
	}{
		{"GetBulk", count, func() bool {
			return slices.EqualFunc(must(b.GetBulk(ctx, slices.Repeat(keys, 2))), slices.Repeat(pairs, 2), same)
		}},
		{"SortedPairs", count, func() bool {
			var got []*kv.Pair
			for p, err := range b.SortedPairs(ctx, "") {
				got = append(got, must(&p, err))
			}
			return slices.EqualFunc(got, pairs, same)
		}},
		{"GetMany", 1, func() bool {
			return slices.EqualFunc(must(b.GetMany(ctx, repeated)), slices.Repeat(pairs[:1], 1000), same)
		}},
		{"Items", 1, func() bool { return bytes.Equal(must(b.Items(ctx, repeated))[999].Value, pairs[0].Value) }},
	} {
		received.Store(0)
		if !read.correct() {
			t.Errorf("%s has returned other pairs", read.name)
		}
		if got, limit := received.Load(), read.values*valueBytes*11/10+32<<10; got > limit {
			t.Errorf("%s has received %d bytes, want at most %d", read.name, got, limit)
		}
	}
	found, missing, unread, err := b.GetPartial(ctx, keys)
	if len(found) == 0 || missing != nil || len(found)+len(unread) != count || !errors.Is(err, kv.ErrTooLarge) {
		t.Errorf("GetPartial: got %d found, %d missing, %d unread, %v", len(found), len(missing), len(unread), err)
	}
}
