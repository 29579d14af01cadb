package requests

import (
	"github.com/manykv/manykv/cluster/internal/readindex"
	"github.com/manykv/manykv/coordinator/wire"
)

// readPart is a part of a read being served.
type readPart struct {
	r      Replica
	part   *wire.Part
	number int                     // position of the part in the request
	begun  *readindex.Confirmation // set if this node leads
	index  uint64
	follow bool             // this node is a follower, and answers only if it is close behind the leader
	answer *wire.PartAnswer // set if this node does not serve the part
}

func (rd *readPart) refuse(a wire.PartAnswer) {
	a.Shard = rd.part.Shard
	rd.answer = &a
}
