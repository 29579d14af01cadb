package cluster

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"strings"
	"testing"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// TestThreeNodes runs all basic data tests on one cluster, since starting a cluster is slow.
func TestThreeNodes(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c := startCluster(t, 3)
		cl := c.Client(c.ClientConfig())
		b := bucket(t, cl, "files")
		views := map[string]*client.Bucket{"routed": b}
		for i := range c.Configs {
			views[fmt.Sprintf("through n%d", i+1)] = c.through(i, "files")
		}

		step(t, "every view sees an acknowledged write at once", func(t *testing.T) {
			round := 0
			for writer, w := range views {
				for reader, r := range views {
					round++
					pairs := somePairs(200, fmt.Sprintf("round %d", round))
					testkit.Must(t, w.SetMany(t.Context(), pairs))
					expect(t, writer+" then "+reader, r, pairs)
				}
			}
		})
		step(t, "order, duplicates, missing", func(t *testing.T) {
			testkit.Must(t, b.SetMany(t.Context(), []kv.Pair{{Key: "d", Value: []byte("1")}, {Key: "", Value: []byte("empty key")}, {Key: "d", Value: []byte("2")}, {Key: "e"}}))
			for name, v := range views {
				got, err := v.GetMany(t.Context(), []string{"missing", "d", "", "d", "e", "missing"})
				testkit.Must(t, err)
				if got[0] != nil || got[5] != nil || got[4] == nil || len(got[4].Value) != 0 ||
					string(got[1].Value) != "2" || string(got[3].Value) != "2" || string(got[2].Value) != "empty key" {
					t.Errorf("%s: %v", name, got)
				}
			}
		})
		step(t, "delete skips the missing", func(t *testing.T) {
			for name, v := range views {
				testkit.Must(t, b.Set(t.Context(), "gone", []byte("x")))
				testkit.Must(t, v.DeleteMany(t.Context(), []string{"gone", "never there", "gone"}))
				if there, err := v.Exists(t.Context(), "gone"); err != nil || there {
					t.Errorf("%s: exists %v, %v", name, there, err)
				}
				if _, found, err := v.Get(t.Context(), "gone"); err != nil || found {
					t.Errorf("%s: found %v, %v", name, found, err)
				}
				if there, err := v.Exists(t.Context(), "d"); err != nil || !there {
					t.Errorf("%s: d: exists %v, %v", name, there, err)
				}
			}
		})
		step(t, "empty batches", func(t *testing.T) {
			for name, v := range views {
				got, err := v.GetMany(t.Context(), nil)
				if err := errors.Join(err, v.SetMany(t.Context(), nil), v.DeleteMany(t.Context(), nil)); err != nil || len(got) != 0 {
					t.Errorf("%s: %v, %v", name, got, err)
				}
			}
		})
		step(t, "bad input", func(t *testing.T) { badInput(t, views) })
		step(t, "buckets", func(t *testing.T) { bucketStory(t, c, cl) })
		step(t, "a node checks what a client does not", func(t *testing.T) { rawRequests(t, c) })
	})
}

// This test runs in real time, because the garbage must reach QUIC.
func TestGarbageToThePort(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3)
	b := bucket(t, c.Client(c.ClientConfig()), "files")
	for _, cfg := range c.Configs {
		throwGarbage(t, cfg.Listen)
	}
	pairs := somePairs(100, "after garbage")
	testkit.Must(t, b.SetMany(t.Context(), pairs))
	expect(t, "after garbage", b, pairs)
}

// TestLargeValues writes values up to the limit, in total more than one request and one log entry
// per shard.
func TestLargeValues(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c := startCluster(t, 3)
		b := bucket(t, c.Client(c.ClientConfig()), "files")
		pairs := make([]kv.Pair, 12)
		for i := range pairs {
			size := 100_000 << (i % 5) // up to 1.6 MB
			pairs[i] = kv.Pair{Key: fmt.Sprintf("large-%d", i), Value: bytes.Repeat([]byte{byte(i)}, size)}
		}
		maxValueBytes := kv.Limits{}.WithDefaults().ValueBytes
		if raceDetector {
			maxValueBytes /= 4
		}
		pairs[0].Value = bytes.Repeat([]byte{7}, maxValueBytes)
		testkit.Must(t, b.SetMany(t.Context(), pairs))
		expect(t, "routed", b, pairs)
		for i := range c.Configs {
			expect(t, "through "+c.Configs[i].Name, c.through(i, "files"), pairs)
		}
	})
}

// badInput checks that everything over a limit gets a clear error and writes nothing.
func badInput(t *testing.T, views map[string]*client.Bucket) {
	many := make([]string, 10_001)
	for i := range many {
		many[i] = fmt.Sprint(i)
	}
	big := make([]kv.Pair, 11)
	for i := range big {
		big[i] = kv.Pair{Key: fmt.Sprint(i), Value: make([]byte, 3<<20)}
	}
	maxValueBytes := kv.Limits{}.WithDefaults().ValueBytes
	for name, v := range views {
		for _, c := range []struct {
			what string
			err  error
			want error
			text string
		}{
			{"10,001 keys", second(v.GetMany(t.Context(), many)), kv.ErrTooLarge, "10001"},
			{"10,001 deletes", v.DeleteMany(t.Context(), many), kv.ErrTooLarge, "10001"},
			{"33 MiB", v.SetMany(t.Context(), big), kv.ErrTooLarge, "33554432"},
			{"a value over the limit", v.Set(t.Context(), "k", make([]byte, maxValueBytes+1)), kv.ErrTooLarge, fmt.Sprint(maxValueBytes)},
			{"not UTF-8", v.Set(t.Context(), "bad-\xff", nil), kv.ErrInvalid, "UTF-8"},
			{"a key of 5 KiB", v.Set(t.Context(), strings.Repeat("k", 5<<10), nil), kv.ErrTooLarge, "5120"},
		} {
			if !errors.Is(c.err, c.want) || !strings.Contains(fmt.Sprint(c.err), c.text) {
				t.Errorf("%s, %s: %v; want %v with %q", name, c.what, c.err, c.want, c.text)
			}
		}
	}
}

func second[T any](_ T, err error) error { return err }

func bucketStory(t *testing.T, c *testCluster, cl *client.Client) {
	cfg := c.ClientConfig(1)
	cfg.Through = true
	for name, cl := range map[string]*client.Client{"routed": cl, "through": c.Client(cfg)} {
		testkit.Must(t, cl.CreateBucket(t.Context(), name))
		if err := cl.CreateBucket(t.Context(), name); !errors.Is(err, kv.ErrExists) {
			t.Errorf("%s: made twice: %v", name, err)
		}
		if err := cl.CreateBucket(t.Context(), "a:b"); !errors.Is(err, kv.ErrInvalid) {
			t.Errorf("%s: bad name: %v", name, err)
		}
		if _, err := cl.Bucket(t.Context(), "nobody"); !errors.Is(err, kv.ErrNoSuchStore) {
			t.Errorf("%s: unknown bucket: %v", name, err)
		}
		// The same key in another bucket is independent.
		b, err := cl.Bucket(t.Context(), name)
		testkit.Must(t, err)
		if _, found, err := b.Get(t.Context(), "d"); err != nil || found {
			t.Errorf("%s: a new bucket has a key: %v", name, err)
		}
	}
	names, err := cl.ListBuckets(t.Context())
	testkit.Must(t, err)
	if got := strings.Join(names, " "); got != "files routed through" {
		t.Errorf("buckets: %s", got)
	}
}

// rawRequests sends requests that our own client never would.
func rawRequests(t *testing.T, c *testCluster) {
	n := c.Nodes[0]
	epoch := n.currentMap().Epoch
	long := codec.AppendSet(nil, codec.Origin{}, 1, []kv.Pair{{Key: strings.Repeat("k", 5<<10)}})
	for _, r := range []struct {
		name string
		q    wire.Request
		want wire.Status
		code kv.Code
	}{
		{"an old epoch", wire.Request{Epoch: epoch - 1, Op: wire.OpGet}, wire.StatusStaleMap, 0},
		{"an epoch nobody has", wire.Request{Epoch: epoch + 1, Op: wire.OpGet}, wire.StatusRefused, kv.CodeUnavailable},
		{"no such shard", wire.Request{Epoch: epoch, Op: wire.OpGet}, wire.StatusNotLeader, 0},
		{"the meta group as a data shard", wire.Request{Epoch: epoch, Op: wire.OpSet, Parts: []wire.Part{{Shard: sharding.Meta, Commands: [][]byte{codec.AppendSet(nil, codec.Origin{}, 1, nil)}}}}, wire.StatusNotLeader, 0},
		{"a key over the limit", wire.Request{Epoch: epoch, Op: wire.OpSet, Parts: []wire.Part{{Shard: 1, Commands: [][]byte{long}}}}, wire.StatusRefused, kv.CodeTooLarge},
		{"a read of a key over the limit", wire.Request{Epoch: epoch, Op: wire.OpGet, Parts: []wire.Part{{Shard: 1, Keys: []string{strings.Repeat("k", 5<<10)}}}}, wire.StatusRefused, kv.CodeTooLarge},
		{"a leader's command", wire.Request{Epoch: epoch, Op: wire.OpSet, Parts: []wire.Part{{Shard: 1, Commands: [][]byte{codec.AppendLead(nil, 0, 1)}}}}, wire.StatusRefused, kv.CodeInvalid},
		{"bucket 0", wire.Request{Epoch: epoch, Op: wire.OpDelete, Parts: []wire.Part{{Shard: 1, Commands: [][]byte{codec.AppendDelete(nil, codec.Origin{}, 0, []string{"k"})}}}}, wire.StatusRefused, kv.CodeInvalid},
	} {
		if r.q.Parts == nil {
			r.q.Parts = []wire.Part{{Shard: 99, Keys: []string{"k"}}}
		}
		b, err := n.requests.Serve(t.Context(), wire.MethodParts, r.q.Append(nil))
		testkit.Must(t, err)
		a, err := wire.DecodeAnswer(b)
		testkit.Must(t, err)
		if got := a.Parts[0]; got.Status != r.want || got.Code != r.code {
			t.Errorf("%s: status %d, code %d (%s); want %d, %d", r.name, got.Status, got.Code, got.Detail, r.want, r.code)
		}
		if (r.want == wire.StatusStaleMap) != (a.Map != nil) {
			t.Errorf("%s: map in the answer: %v", r.name, a.Map)
		}
	}
	for _, b := range [][]byte{nil, {0}, {1}, bytes.Repeat([]byte{255}, 100)} {
		if _, err := n.requests.Serve(t.Context(), wire.MethodParts, b); err == nil {
			t.Errorf("request %x: no error", b)
		}
	}
}

func throwGarbage(t *testing.T, addr string) {
	conn, err := net.Dial("udp", addr)
	testkit.Must(t, err)
	defer conn.Close()
	packet := make([]byte, 1400)
	for range 2000 {
		for i := range packet {
			packet[i] = byte(rand.Uint32())
		}
		conn.Write(packet[:1+rand.IntN(len(packet)-1)]) // a write error is fine, too
	}
}
