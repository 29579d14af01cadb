package cluster

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/transport"
)

// reachQuota gives the bucket "logs" a quota, and waits until it refuses writes. The returned function removes the quota.
func reachQuota(t *testing.T, cl *client.Client, logs *client.Bucket) (remove func()) {
	testkit.Must(t, logs.Set(t.Context(), "filler", []byte("x")))
	testkit.Must(t, cl.SetQuota(t.Context(), "logs", 1))
	testkit.Await(t, "a refusal", func() bool { return errors.Is(logs.Set(t.Context(), "filler", nil), kv.ErrNoSpace) })
	return func() {
		testkit.Must(t, cl.SetQuota(t.Context(), "logs", 0))
		testkit.Await(t, "writes resume", func() bool { return logs.Set(t.Context(), "filler", nil) == nil })
	}
}

// writeInDoubt sets a large value, but loses the answer, or delays the request until deliver is called. It returns the
// write's error, and the session that can retry it.
func writeInDoubt(t *testing.T, n *Node, bucket uint64, key string, delayed bool) (s *coordinator.Sessions, deliver func(), err error) {
	ctx, giveUp := context.WithCancel(t.Context())
	defer giveUp()
	c, err := coordinator.New(coordinator.Config{
		Self: n.self.Name, Call: network{n}.Call, FetchMap: n.peers.FetchMap,
		Serve: func(callCtx context.Context, method byte, request []byte) ([]byte, error) {
			if method != wire.MethodParts || deliver != nil {
				return n.serveData(callCtx, method, request)
			}
			request = slices.Clone(request)
			deliver = func() { testkit.Must(t, second(n.serveData(t.Context(), method, request))) }
			if !delayed {
				deliver()
			}
			giveUp()
			return nil, transport.ErrLost
		},
	})
	testkit.Must(t, err)
	s = c.NewSessions()
	err = s.SetMany(ctx, bucket, []kv.Pair{{Key: key, Value: make([]byte, 1<<20)}})
	if !errors.Is(err, kv.ErrUnknown) {
		t.Fatalf("the write of %s: %v, want an unknown outcome", key, err)
	}
	return s, deliver, err
}

func TestWritesInDoubtAreSettledWithoutRoom(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c, cl := singleNode(t)
		logs, ctx := bucket(t, cl, "logs"), t.Context()
		testkit.Must(t, logs.Set(ctx, "filler", nil)) // waits for the leaders
		_, id := logs.ID()
		applied, _, appliedErr := writeInDoubt(t, c.Nodes[0], id, "applied", false)
		delayed, deliver, delayedErr := writeInDoubt(t, c.Nodes[0], id, "delayed", true)
		removeQuota := reachQuota(t, cl, logs)

		if _, err := applied.Retry(ctx, appliedErr); err != nil {
			t.Errorf("the retry of an applied write: %v", err)
		}
		if _, err := delayed.Retry(ctx, delayedErr); !errors.Is(err, kv.ErrNoSpace) || errors.Is(err, kv.ErrUnknown) || !strings.Contains(err.Error(), "its quota") {
			t.Errorf("the retry of a delayed write: %v, want that the quota refuses it", err)
		}
		removeQuota()
		deliver()
		for key, want := range map[string]bool{"applied": true, "delayed": false} {
			if got, err := logs.Exists(ctx, key); got != want || err != nil {
				t.Errorf("%s exists: %t, %v; want %t", key, got, err, want)
			}
		}
	})
}

// Clients may repeat a request with an Idempotency-Key until there is room for it.
func TestAttemptsAreNotCancelled(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c, cl := singleNode(t)
		logs := bucket(t, cl, "logs")
		_, id := logs.ID()
		receipts := c.Nodes[0].Coordinator().NewReceipts()
		attempt := func() (int64, error) {
			a, err := receipts.Begin(t.Context(), coordinator.Request{Key: "request", Find: func(context.Context) (uint64, error) { return id, nil }})
			testkit.Must(t, err)
			return a.Increment(t.Context(), id, "counter", 5)
		}
		removeQuota := reachQuota(t, cl, logs)
		for range 2 {
			if _, err := attempt(); err == nil || !strings.Contains(err.Error(), "its quota") {
				t.Fatalf("an attempt at the quota: %v, want a refusal", err)
			}
		}
		removeQuota()
		if sum, err := attempt(); sum != 5 || err != nil {
			t.Errorf("an attempt without a quota returned %d, %v; want 5", sum, err)
		}
	})
}
