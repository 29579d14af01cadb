package membership

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/manykv/manykv/sharding"
)

// A node's name comes from its certificate, so nodes that were given the same files share a name.
// Without these checks, they would look like a missing founder, or like a member that lost its disk.

// ownCertificate is the remedy. The directory must be emptied because it has recorded the name.
const ownCertificate = "its own certificate (`manykv cert node NAME`) and an empty data directory"

// sharedName describes two founders with one name among this node and those that have answered, or
// returns "". Both could propose, and each would keep the promises that the other needs.
func (s *search) sharedName() string {
	self := s.n.self()
	seen := map[sharding.NodeID]discoveredNode{
		self.Name: {Hello{Node: self.Node(), Process: s.n.cfg.Processes.ID()}, self.Addr},
	}
	for _, addr := range slices.Sorted(maps.Keys(s.hellos)) {
		h := s.hellos[addr]
		switch first, ok := seen[h.Node.ID]; {
		case h.Expect == 0: // it is silent, or not a founder
		case !ok:
			seen[h.Node.ID] = discoveredNode{h, addr}
		case first.Node.Storage != h.Node.Storage || first.Process != h.Process: // not just a second address
			return fmt.Sprintf("the nodes at %s and %s both have the certificate of %s: give one of them %s",
				first.at, addr, h.Node.ID, ownCertificate)
		}
	}
	return ""
}

// answers reports whether a member answers at its address, with its data directory. It calls an
// address at most once for each ask, since a silent one takes helloTimeout.
func (s *search) answers(ctx context.Context, member sharding.Node) bool {
	h, asked := s.hellos[member.Addr]
	if !asked {
		h, _ = s.n.sayHello(ctx, member.Addr) // a failure counts as silence
		s.hellos[member.Addr] = h
	}
	return h.Node.ID == member.ID && h.Node.Storage == member.Storage
}

// nameTaken is the reason for refusing a node that has the name of a running member.
func nameTaken(member sharding.Node) string {
	return fmt.Sprintf("refused: this node has the certificate of member %s but not its data directory, and "+
		"the other directory is in use at %s. To add a node, give it %s", member.ID, member.Addr, ownCertificate)
}
