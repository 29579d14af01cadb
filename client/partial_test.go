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
	// Small values are read as often as they are named, until a read finds a large one.
	b = must(c.Bucket(ctx, t.Name()))
	testkit.Must(t, b.Set(ctx, "small", make([]byte, 100)))
	must(b.GetMany(ctx, []string{"small"}))
	received.Store(0)
	must(b.GetMany(ctx, slices.Repeat([]string{"small"}, 1000)))
	if got := received.Load(); got < 1000*100 {
		t.Errorf("received %d bytes for 1,000 small values, want all of them", got)
	}
	if got := must(b.GetMany(ctx, repeated)); !same(got[999], pairs[0]) {
		t.Error("the first read of large values has returned another pair")
	}
	received.Store(0)
	must(b.GetMany(ctx, repeated))
	if got := received.Load(); got > 2*valueBytes {
		t.Errorf("the second read of a large value has received %d bytes, want it once", got)
	}

	found, missing, unread, err := b.GetPartial(ctx, keys)
	if len(found) == 0 || missing != nil || len(found)+len(unread) != count || !errors.Is(err, kv.ErrTooLarge) {
		t.Errorf("GetPartial: got %d found, %d missing, %d unread, %v", len(found), len(missing), len(unread), err)
	}
}

func TestEachRepetitionOfAKeyIsACopy(t *testing.T) {
	const valueBytes = 20 << 10
	ctx, b := t.Context(), openReal(t, false, kv.Limits{ValueBytes: valueBytes, AnswerBytes: 3 * valueBytes}).b
	testkit.Must(t, b.Set(ctx, "a", make([]byte, valueBytes)))
	keys := []string{"none", "a", "none", "a", "a"}
	pairs, items, bulk := must(b.GetMany(ctx, keys)), must(b.Items(ctx, keys)), must(b.GetBulk(ctx, slices.Repeat(keys, 2)))
	found, _, _, err := b.GetPartial(ctx, keys)
	testkit.Must(t, err)
	for name, values := range map[string][][]byte{
		"GetMany":    {pairs[1].Value, pairs[3].Value, pairs[4].Value},
		"Items":      {items[1].Value, items[3].Value, items[4].Value},
		"GetBulk":    {bulk[1].Value, bulk[3].Value, bulk[9].Value}, // which has no limit
		"GetPartial": {found[0].Value, found[1].Value, found[2].Value},
	} {
		for i, value := range values {
			value[0]++
			if value[0] != 1 || len(value) != valueBytes {
				t.Errorf("%s: value %d has %d bytes, or has changed with another one", name, i, len(value))
			}
		}
	}
	if pairs[2] != nil || items[2] != nil {
		t.Error("a missing key has an element")
	}
	over := must(b.GetMany(ctx, []string{"a", "a", "a", "a"}))
	if over[0] == over[3] || &over[0].Value[0] != &over[3].Value[0] {
		t.Error("over the limit, want separate pairs that share their bytes")
	}
}
