package requests

import (
	"context"
	"encoding/binary"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/cluster/internal/peer/peertest"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// Reads of a shard that arrive while its leader is being asked share the next request, and never get the index of the one
// in progress. Reads of other shards don't wait.
func TestReadsShareRequestsForIndexes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		requests := uint64(0)
		leader := func(_ context.Context, _ sharding.NodeID, _ byte, request []byte) ([]byte, error) {
			requests++
			d, answer := peer.NewDecoder(request), []byte{peer.WireVersion}
			for range d.Count(4) {
				answer = binary.BigEndian.AppendUint64(append(answer, byte(kv.CodeOK)), 100*requests+uint64(d.U32()))
				answer = codec.AppendString(answer, "n2")
			}
			time.Sleep(time.Millisecond)
			return answer, d.Finish()
		}
		s := New(Config{Peers: peer.New(peer.Config{Self: peer.Self{Name: "n1"}, Network: peertest.Network(leader)})})
		var all sync.WaitGroup
		for i, request := range []uint64{1, 3, 2, 3} {
			shard := []sharding.Shard{1, 1, 2, 1}[i]
			all.Go(func() {
				rd := &readPart{part: &wire.Part{Shard: shard}}
				s.askLeader(t.Context(), "n2", []*readPart{rd}, kv.Linearizable)
				if want := 100*request + uint64(shard); rd.answer != nil || rd.index != want {
					t.Errorf("read %d: index %d, answer %+v, want index %d", i, rd.index, rd.answer, want)
				}
			})
			synctest.Wait()
		}
		all.Wait()
	})
}
