//go:build linux

package jepsen

import (
	"bufio"
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/cluster"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/jepsen/testbed"
	"github.com/manykv/manykv/jepsen/workload"
	"github.com/manykv/manykv/kv"
)

const (
	loadCallers = 16
	loadBatch   = 64
	loadValue   = 16 << 10
	loadMemory  = 512 << 20 // limit of each node's resident memory
	loadReport  = 5 * time.Second
)

// TestLoad writes -load bytes of values, checks that no node exceeds its memory, and
// reads a sample back. Unlike TestANodeStaysWithinItsMemory, it includes replication.
func TestLoad(t *testing.T) {
	if *loadBytes == 0 {
		t.Skip("takes long: make test-load, or -args -load 2147483648")
	}
	h := startNodesWith(t, func(cfg *cluster.Config) { cfg.Memory = loadMemory })
	batches := *loadBytes / (loadBatch * loadValue)
	began := time.Now()
	testkit.Must(t, h.load(t, batches))
	took := time.Since(began)
	for _, p := range h.nodes {
		peak := peakMemory(t, p)
		t.Logf("node %s: peak of %d MiB resident", p.Name, peak>>20)
		if peak > loadMemory {
			t.Errorf("node %s: peak of %d MiB resident, want at most %d", p.Name, peak>>20, loadMemory>>20)
		}
	}
	t.Logf("%d MiB of values in %v: %.0f MiB/s", *loadBytes>>20, took.Round(time.Second), float64(*loadBytes>>20)/took.Seconds())
	const every = 50
	b := h.through(1).Bucket
	for n := int64(0); n < batches; n += every {
		checkLoad(t, b, n)
	}
}

// loadPairs returns the pairs of a batch, always the same for the same number.
func loadPairs(batch int64) []kv.Pair {
	random := rand.NewChaCha8([32]byte{byte(batch), byte(batch >> 8), byte(batch >> 16)})
	pairs := make([]kv.Pair, loadBatch)
	for i := range pairs {
		value := make([]byte, loadValue)
		_, _ = random.Read(value) // never fails
		pairs[i] = kv.Pair{Key: fmt.Sprintf("load-%d-%d", batch, i), Value: value}
	}
	return pairs
}

// setLoad writes a batch, and retries while the cluster is busy or elects a leader. This
// is safe because only this test writes the keys.
func setLoad(ctx context.Context, b *client.Bucket, batch int64) error {
	pairs := loadPairs(batch)
	err := b.SetMany(ctx, pairs)
	for err != nil && workload.Explained(err) && ctx.Err() == nil {
		err = b.SetMany(ctx, pairs)
	}
	return err
}

// checkLoad reads a batch back.
func checkLoad(t *testing.T, b *client.Bucket, batch int64) {
	t.Helper()
	pairs := loadPairs(batch)
	keys := make([]string, len(pairs))
	for i := range pairs {
		keys[i] = pairs[i].Key
	}
	got, err := b.GetMany(t.Context(), keys)
	testkit.Must(t, err)
	for i, p := range got {
		if p == nil || string(p.Value) != string(pairs[i].Value) {
			t.Fatalf("key %s does not have the value that was written", keys[i])
		}
	}
}

func (h *harness) load(t *testing.T, batches int64) error {
	var next, done atomic.Int64
	all, ctx := errgroup.WithContext(t.Context())
	for range loadCallers {
		b := h.routed().Bucket
		all.Go(func() error {
			for n := next.Add(1) - 1; n < batches; n = next.Add(1) - 1 {
				if err := setLoad(ctx, b, n); err != nil {
					return err
				}
				done.Add(1)
			}
			return nil
		})
	}
	reporting, stop := context.WithCancel(ctx)
	defer stop()
	go func() {
		for range wait.Every(reporting, loadReport) {
			t.Logf("%d of %d MiB", done.Load()*loadBatch*loadValue>>20, batches*loadBatch*loadValue>>20)
		}
	}()
	return all.Wait()
}

// peakMemory returns the peak of a node's resident memory.
func peakMemory(t *testing.T, p *testbed.Node) int64 {
	t.Helper()
	f, err := os.Open(fmt.Sprintf("/proc/%d/status", p.Pid()))
	testkit.Must(t, err)
	defer f.Close()
	for lines := bufio.NewScanner(f); lines.Scan(); {
		if rest, found := strings.CutPrefix(lines.Text(), "VmHWM:"); found {
			var kib int64
			_, err := fmt.Sscanf(rest, "%d kB", &kib)
			testkit.Must(t, err)
			return kib << 10
		}
	}
	t.Fatalf("no VmHWM in the status of node %s", p.Name)
	return 0
}
