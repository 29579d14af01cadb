package sharding

import (
	"encoding/binary"

	"github.com/manykv/manykv/internal/codec"
)

// The versions of the map's format. Maps have the second one only once a shard has begun to split, or the
// cluster has had more than MaxNodes nodes.
const (
	mapVersion      = 2
	splitMapVersion = 3
)

// A map is
//
//	version u8 = 2 · cluster u64 · epoch u64 · replicas varint · nodes · leaving · meta group · groups
//	version u8 = 3 · lanes varint · the same from cluster on · split · parents
//	node:    id string · storage u64 · addr string
//	leaving: a varint for each node: 0 it stays · 1 it leaves · 2+i it leaves, and node i is its heir
//	group:   shard u32 · generation u64 · first slot u16 · last slot u16 ·
//	         replicas (indexes into nodes, varints) · adding · removing (each a varint: 0 nobody · 1+i node i)
//	split:   the shard that is splitting varint, 0 if none · its child's first slot u16
//	parents: for each shard after those of the founding, by number: its parent varint · split index varint
//
// where lists are a varint count and the items.

// Append appends the map's encoding.
func (m *Map) Append(dst []byte) []byte {
	if m.Lanes == 0 {
		dst = append(dst, mapVersion)
	} else {
		dst = binary.AppendUvarint(append(dst, splitMapVersion), uint64(m.Lanes))
	}
	dst = binary.BigEndian.AppendUint64(dst, m.Cluster)
	dst = binary.BigEndian.AppendUint64(dst, m.Epoch)
	dst = binary.AppendUvarint(dst, uint64(m.Replicas))
	dst = AppendNodes(dst, m.Nodes)
	for i := range m.Nodes {
		n := &m.Nodes[i]
		leaving := m.place(n.Heir)
		if n.Leaving {
			leaving++
		}
		dst = binary.AppendUvarint(dst, leaving)
	}
	dst = m.appendGroup(dst, &m.Meta)
	dst = binary.AppendUvarint(dst, uint64(len(m.Groups)))
	for i := range m.Groups {
		dst = m.appendGroup(dst, &m.Groups[i])
	}
	if m.Lanes > 0 {
		dst = m.appendSplits(dst)
	}
	return dst
}

func (m *Map) appendSplits(dst []byte) []byte {
	var splitting Group
	if g := m.Splitting(); g != nil {
		splitting = *g
	}
	dst = binary.AppendUvarint(dst, uint64(splitting.Shard))
	dst = binary.BigEndian.AppendUint16(dst, splitting.ChildFirst)
	for s := m.Lanes + 1; s <= len(m.Groups); s++ {
		g := m.Group(Shard(s))
		dst = binary.AppendUvarint(dst, uint64(g.Parent))
		dst = binary.AppendUvarint(dst, g.Born)
	}
	return dst
}

// decodeSplits reads what appendSplits wrote.
func (m *Map) decodeSplits(d *codec.Decoder) {
	m.findPlaces()
	s, first := d.Uvarint(), d.U16()
	switch {
	case s > uint64(len(m.Groups)):
		d.Fail("shard %d of %d is splitting", s, len(m.Groups))
	case s > 0:
		g := m.Group(Shard(s))
		g.Child, g.ChildFirst = Shard(len(m.Groups)+1), first
	case first != 0:
		d.Fail("no shard is splitting, at slot %d", first)
	}
	for s := m.Lanes + 1; s <= len(m.Groups); s++ {
		g := m.Group(Shard(s))
		g.Parent, g.Born = Shard(min(d.Uvarint(), ShardLimit)), d.Uvarint()
	}
}

// place encodes an optional node: 0 for "", 1+i for node i.
func (m *Map) place(id NodeID) uint64 {
	i, ok := m.index(id)
	if !ok {
		return 0
	}
	return uint64(i) + 1
}

// AppendNodes appends a list of nodes: names, storage ids and addresses, but not whether they are
// leaving.
func AppendNodes(dst []byte, nodes []Node) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(nodes)))
	for _, n := range nodes {
		dst = codec.AppendString(dst, string(n.ID))
		dst = binary.BigEndian.AppendUint64(dst, n.Storage)
		dst = codec.AppendString(dst, n.Addr)
	}
	return dst
}

// DecodeNodes reads a list of nodes.
func DecodeNodes(d *codec.Decoder) []Node {
	nodes := make([]Node, countUpTo(d, NodeLimit, 10, "nodes"))
	for i := range nodes {
		nodes[i] = Node{ID: NodeID(d.String()), Storage: d.U64(), Addr: d.String()}
	}
	return nodes
}

func (m *Map) appendGroup(dst []byte, g *Group) []byte {
	dst = binary.BigEndian.AppendUint32(dst, uint32(g.Shard))
	dst = binary.BigEndian.AppendUint64(dst, g.Generation)
	dst = binary.BigEndian.AppendUint16(dst, g.Range.First)
	dst = binary.BigEndian.AppendUint16(dst, g.Range.Last)
	dst = binary.AppendUvarint(dst, uint64(len(g.Replicas)))
	for _, id := range g.Replicas {
		i, _ := m.index(id) // a valid map has the node
		dst = binary.AppendUvarint(dst, uint64(i))
	}
	dst = binary.AppendUvarint(dst, m.place(g.Adding))
	return binary.AppendUvarint(dst, m.place(g.Removing))
}

// DecodeMap reads a map and validates it.
func DecodeMap(b []byte) (*Map, error) {
	m := &Map{}
	var d *codec.Decoder
	if len(b) > 0 && b[0] == splitMapVersion {
		d = codec.NewVersioned(b, "map", splitMapVersion)
		m.Lanes = int(min(d.Uvarint(), MaxLanes+1))
		if m.Lanes == 0 { // Validate rejects larger numbers
			d.Fail("no lanes")
		}
	} else {
		d = codec.NewVersioned(b, "map", mapVersion)
	}
	m.Cluster, m.Epoch = d.U64(), d.U64()
	m.Replicas = int(min(d.Uvarint(), MaxReplicas+1)) // Validate rejects larger numbers
	m.Nodes = DecodeNodes(d)
	decodeLeaving(d, m.Nodes)
	m.Meta = decodeGroup(d, m.Nodes)
	m.Groups = make([]Group, countUpTo(d, ShardLimit, 19, "shards"))
	for i := range m.Groups {
		m.Groups[i] = decodeGroup(d, m.Nodes)
	}
	if m.Lanes > 0 {
		m.decodeSplits(d)
	}
	if err := d.Finish(); err != nil {
		return nil, err
	}
	return m.validated()
}

// countUpTo reads the number of items that follow: at most limit, each of at least itemBytes bytes.
func countUpTo(d *codec.Decoder, limit, itemBytes int, what string) int {
	n := d.Count(itemBytes)
	if n > limit {
		d.Fail("%d %s, at most %d are allowed", n, what, limit)
		return 0
	}
	return n
}

func decodeLeaving(d *codec.Decoder, nodes []Node) {
	for i := range nodes {
		leaving := d.Uvarint()
		if leaving == 0 {
			continue
		}
		nodes[i].Leaving = true
		nodes[i].Heir = nodeAt(d, leaving-1, nodes)
	}
}

// nodeAt decodes what place encoded.
func nodeAt(d *codec.Decoder, place uint64, nodes []Node) NodeID {
	switch {
	case place == 0:
		return ""
	case place > uint64(len(nodes)):
		d.Fail("node %d of %d", place-1, len(nodes))
		return ""
	}
	return nodes[place-1].ID
}

func decodeGroup(d *codec.Decoder, nodes []Node) Group {
	g := Group{Shard: Shard(d.U32()), Generation: d.U64(), Range: Range{First: d.U16(), Last: d.U16()}}
	g.Replicas = make([]NodeID, countUpTo(d, len(nodes), 1, "replicas"))
	for i := range g.Replicas {
		at := d.Uvarint()
		if at >= uint64(len(nodes)) {
			d.Fail("a replica on node %d of %d", at, len(nodes))
			return g
		}
		g.Replicas[i] = nodes[at].ID
	}
	g.Adding = nodeAt(d, d.Uvarint(), nodes)
	g.Removing = nodeAt(d, d.Uvarint(), nodes)
	return g
}
