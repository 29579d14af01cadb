package replica

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
)

// newClients returns a bundle in which each of n clients writes once.
func newClients(first, n uint64) []byte {
	var commands [][]byte
	for i := range n {
		commands = append(commands, kv.AppendDelete(nil, kv.Origin{Client: first + i, Seq: 1}, 1, nil))
	}
	return kv.AppendBundle(nil, commands)
}

func TestShortLivedClientsDoNotLockOutNewOnes(t *testing.T) {
	inSim(t, func(t *testing.T, c *simCluster) {
		r := c.leader(parentShard)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go c.node(r.Leader()).set.Sweep(ctx)
		for first := uint64(1); first < 70_000; first += 2000 {
			future := r.raft.Load().Apply(newClients(first, 2000), 0)
			testkit.Must(t, future.Error())
			result := future.Response().(fsm.Result)
			testkit.Must(t, result.Err)
			for i, each := range result.Each {
				if each.Err != nil {
					t.Fatalf("client %d: %v", first+uint64(i), each.Err)
				}
			}
			time.Sleep(sweepEvery)
		}
	})
}

// Nodes of older versions would stop at the entry.
func TestNoSpillBeforeItsFormatVersion(t *testing.T) {
	testkit.SkipIfShort(t)
	var bundles [][]byte
	for first := uint64(1); first < 60_000; first += 2000 {
		bundles = append(bundles, newClients(first, 2000))
	}
	r := replicaWith(t, bundles...)
	for format, want := range map[int]bool{kv.SpillVersion - 1: false, kv.SpillVersion: true} {
		r.cfg.Supports = func(version int) error { return supports(format, version) }
		if got := r.needsSpill(); got != want {
			t.Errorf("format version %d: got %v, want %v", format, got, want)
		}
	}
}

func TestSessionsThatPreventASplitExpireInAnIdleShard(t *testing.T) {
	inSim(t, func(t *testing.T, c *simCluster) {
		r := c.leader(parentShard)
		testkit.Must(t, r.raft.Load().Apply(newClients(1, 100), 0).Error())
		synctest.Wait()
		r.cfg.maxSessionBytes = r.data.SessionBytes()
		if err := r.checkSessions(); err != nil || !r.Status().ManySessions {
			t.Fatalf("at the limit, only a reserved split should go ahead: %v, %+v", err, r.Status())
		}
		later := *r.termClock()
		later.base += uint64((24 * time.Hour).Milliseconds())
		r.clock.Store(&later)
		r.sweep(t.Context())
		if r.Status().ManySessions {
			t.Errorf("sessions of %d bytes are left", r.data.SessionBytes())
		}
	})
}
