package cluster

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/transport/certs"
)

// BenchmarkBatch measures batches of 100 × 256 B on three nodes in this process, over loopback and
// real disks, to profile the whole path. `manykv bench` measures separate processes.
func BenchmarkBatch(b *testing.B) {
	c := startCluster(b, 3)
	bucket := bucket(b, c.Client(c.ClientConfig()), "bench")
	const keys, size, batch = 20_000, 256, 100
	batches := make([][]kv.Pair, keys/batch)
	for i := range batches {
		batches[i] = make([]kv.Pair, batch)
		for j := range batches[i] {
			batches[i][j] = kv.Pair{Key: fmt.Sprintf("key-%d", (i*batch+j)*7919%keys), Value: make([]byte, size)}
		}
		testkit.Must(b, bucket.SetMany(b.Context(), batches[i]))
	}
	for _, op := range []struct {
		name string
		do   func(pairs []kv.Pair) error
	}{
		{"set", func(pairs []kv.Pair) error { return bucket.SetMany(b.Context(), pairs) }},
		{"get", func(pairs []kv.Pair) error { return second(bucket.GetMany(b.Context(), keysOf(pairs))) }},
	} {
		for _, callers := range []int{1, 16, 64} {
			b.Run(fmt.Sprintf("%s/callers=%d", op.name, callers), func(b *testing.B) {
				var next atomic.Int64
				b.SetParallelism(callers) // × GOMAXPROCS
				b.ReportAllocs()
				b.RunParallel(func(pb *testing.PB) {
					for pb.Next() {
						if err := op.do(batches[int(next.Add(1))%len(batches)]); err != nil {
							b.Error(err)
						}
					}
				})
				b.ReportMetric(float64(b.N)*batch/b.Elapsed().Seconds(), "keys/s")
			})
		}
	}
}

// BenchmarkBackup measures a node's work for a backup: it reads the pages of a shard, without the
// network.
func BenchmarkBackup(b *testing.B) {
	c := startCluster(b, 1)
	bucket := bucket(b, c.Client(c.ClientConfig()), "bench")
	value := make([]byte, 500)
	for i := range 40 {
		pairs := make([]kv.Pair, 1000)
		for j := range pairs {
			rand.NewChaCha8([32]byte{byte(i), byte(j)}).Read(value)
			pairs[j] = kv.Pair{Key: fmt.Sprintf("key-%d-%d", i, j), Value: slices.Clone(value)}
		}
		testkit.Must(b, bucket.SetMany(b.Context(), pairs))
	}
	n := c.Nodes[0]
	ask := func(q *wire.BackupRequest) *wire.BackupAnswer {
		text, err := n.serve(b.Context(), certs.Identity{}, wire.MethodBackup, q.Append(nil))
		testkit.Must(b, err)
		defer n.requests.Release(wire.MethodBackup, text)
		a, err := wire.DecodeBackupAnswer(text)
		testkit.Must(b, err)
		if a.Status != wire.StatusServed {
			b.Fatal(a.Detail)
		}
		return a
	}
	scan := ask(&wire.BackupRequest{Op: wire.BackupBegin, Shard: 1}).Scan
	b.ReportAllocs()
	bytes := 0
	for b.Loop() {
		for next, begun := "", false; next != "" || !begun; begun = true {
			a := ask(&wire.BackupRequest{Op: wire.BackupRead, Shard: 1, Scan: scan, From: next, Most: 1 << 20})
			next = a.Next
			bytes += len(a.Pairs)
		}
	}
	b.SetBytes(int64(bytes / b.N))
}
