package membership

import (
	"context"
	"encoding/binary"
	"fmt"

	"github.com/manykv/manykv/cluster/internal/datadir"
	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// Hello describes a node and its cluster:
//
//	version u8 · nodes (one) · expect varint · founded flag [founding]
type Hello struct {
	Node    sharding.Node
	Expect  int
	Founded *datadir.Founding // the node's cluster; nil if it has none
}

// ServeHello answers with this node's Hello.
func (n *Member) ServeHello() []byte {
	return Hello{Node: n.self().Node(), Expect: n.cfg.Expect, Founded: n.cfg.Dir.Founded()}.Append(nil)
}

// Append encodes h.
func (h Hello) Append(dst []byte) []byte {
	dst = append(dst, peer.WireVersion)
	dst = sharding.AppendNodes(dst, []sharding.Node{h.Node})
	dst = binary.AppendUvarint(dst, uint64(h.Expect))
	dst = kv.AppendBool(dst, h.Founded != nil)
	if h.Founded != nil {
		dst = h.Founded.Append(dst)
	}
	return dst
}

func decodeHello(b []byte) (Hello, error) {
	d := peer.NewDecoder(b)
	nodes := sharding.DecodeNodes(d)
	if len(nodes) != 1 {
		d.Fail("%d nodes, want 1", len(nodes))
	}
	h := Hello{Expect: int(min(d.Uvarint(), sharding.NodeLimit))}
	if d.Bool() {
		f, err := datadir.DecodeFounding(d.Rest())
		if err != nil {
			return Hello{}, err
		}
		h.Founded = f
	}
	if err := d.Finish(); err != nil {
		return Hello{}, err
	}
	h.Node = nodes[0]
	return h, nil
}

// sayHello asks the node at an address.
func (n *Member) sayHello(ctx context.Context, addr string) (Hello, error) {
	ctx, done := context.WithTimeout(ctx, helloTimeout)
	defer done()
	b, from, err := n.cfg.Network.CallAddr(ctx, addr, peer.MethodHello, nil)
	if err != nil {
		return Hello{}, err
	}
	h, err := decodeHello(b)
	if err == nil && string(h.Node.ID) != from.Name {
		err = fmt.Errorf("node %s says it is %s", from.Name, h.Node.ID)
	}
	return h, err
}
