package cluster

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
)

// The swaps read more than kv.MaxTouchedBytes, so the batch is divided.
func TestKeyResultsOfADividedBatch(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c, cl := singleNode(t)
		for n, b := range []*client.Bucket{bucket(t, cl, "b"), c.through(0, "b")} {
			testkit.Must(t, b.Set(t.Context(), "large", make([]byte, 1<<20)))
			var swaps []kv.Swap
			for i := range 150 {
				swaps = append(swaps, kv.Swap{Key: "large"}, kv.Swap{Key: fmt.Sprint(n, "-", i)})
			}
			results, err := b.CompareAndSwapMany(t.Context(), swaps)
			testkit.Must(t, err)
			for i := 0; i < len(results); i += 2 {
				if !errors.Is(results[i].Err, kv.ErrConflict) || results[i+1].Version == 0 {
					t.Fatalf("got %v at %d, want a conflict and a version", results[i:i+2], i)
				}
			}
		}
	})
}

func TestKeyResultsSpareAGatewaysOtherKeys(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c, cl := singleNode(t)
		testkit.Must(t, bucket(t, cl, "b").Set(t.Context(), "0", []byte("text")))
		node := c.Nodes[0].Coordinator()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		id, err := node.OpenBucket(ctx, "b")
		testkit.Must(t, err)
		sets, increments := make([]coordinator.ChangeSet, 100), make([]coordinator.Increment, 100)
		for i := range sets {
			sets[i].Changes = []kv.Change{{Key: fmt.Sprint(i), Check: true, Do: kv.ChangeSet, Value: fmt.Append(nil, i)}}
			increments[i] = coordinator.Increment{Key: fmt.Sprint(i), Delta: 1}
		}
		gateway := coordinator.NewGatewayWriter(node, node.NewSessions())
		gateway.ChangeEach(ctx, id, sets)
		gateway.IncrementEach(ctx, id, increments)
		if !errors.Is(sets[0].Err, kv.ErrConflict) || !errors.Is(increments[0].Err, kv.ErrInvalid) {
			t.Errorf("got %v and %v for the existing text, want two refusals", sets[0].Err, increments[0].Err)
		}
		for i := 1; i < len(sets); i++ {
			if sets[i].Err != nil || increments[i].Sum != int64(i+1) {
				t.Errorf("key %d: got %v and %+v", i, sets[i].Err, increments[i])
			}
		}
	})
}

func TestKeyResultsBeyondAQuota(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c, cl := singleNode(t)
		ctx, direct := t.Context(), bucket(t, cl, "b")
		testkit.Must(t, direct.Set(ctx, "n", []byte("1")))
		testkit.Must(t, cl.SetQuota(ctx, "b", 1))
		for _, b := range []*client.Bucket{direct, c.through(0, "b")} {
			testkit.Eventually(t, func() string { // each leader learns of the quota on its own
				sums, added := b.IncrementMany(ctx, []kv.Increment{{Key: "n"}})
				versions, swapped := b.CompareAndSwapMany(ctx, []kv.Swap{{Key: "n"}, {Key: "n", Value: make([]byte, kv.MaxCommandBytes)}})
				for _, err := range []error{added, sums[0].Err, swapped, versions[0].Err, versions[1].Err} {
					if !errors.Is(err, kv.ErrQuota) || errors.Is(err, kv.ErrUnknown) {
						return fmt.Sprintf("got %v, want %v", err, kv.ErrQuota)
					}
				}
				return ""
			})
		}
	})
}
