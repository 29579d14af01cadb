package cluster

import (
	"context"
	"encoding/binary"
	"testing"

	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/fsm/catalogue"
	"github.com/manykv/manykv/internal/bucketid"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
)

// A shard that commits too slowly for its caller must still be able to confirm a fence that it has applied.
func TestAnAppliedFenceNeedsNoFurtherEntry(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c := startCluster(t, 1)
		_, id := bucket(t, c.Client(c.ClientConfig()), "prices").ID()
		isConfirmed := func(ctx context.Context, generation uint8) bool {
			fence := catalogue.Fence{Handle: bucketid.Handle(id, generation)}
			answer, err := c.Nodes[0].serveFence(ctx, fence.Append(binary.BigEndian.AppendUint32([]byte{peer.WireVersion}, 1)))
			testkit.Must(t, err)
			reply, err := peer.DecodeReply(answer)
			testkit.Must(t, err)
			return reply.Kind == peer.ReplyDone
		}
		testkit.Await(t, "the fence", func() bool { return isConfirmed(t.Context(), 2) })
		ended, cancel := context.WithCancel(t.Context())
		cancel()
		testkit.Await(t, "a confirmation without waiting", func() bool { return isConfirmed(ended, 2) })

		testkit.Await(t, "the next fence", func() bool { return isConfirmed(t.Context(), 3) })
		testkit.Must(t, c.Nodes[0].replicas.Get(1).Data().CheckHandle(bucketid.Handle(id, 3)))
	})
}
