package datadir

import (
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"strings"

	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/sharding"
)

// Founding is what the nodes of a new cluster agree on.
type Founding struct {
	Cluster  uint64          `json:"cluster"`
	Nodes    []sharding.Node `json:"nodes"` // sorted; the first one proposed it
	Shards   int             `json:"shards"`
	Replicas int             `json:"replicas"`
	Lanes    int             `json:"lanes,omitempty"` // 0: as many as shards, as in every real cluster
}

// FirstMap returns the first map of the meta group. All nodes of a founding compute the same one.
func (f *Founding) FirstMap() (*sharding.Map, error) {
	if f.Lanes == 0 {
		return sharding.Found(f.Cluster, f.Nodes, f.Shards, f.Replicas)
	}
	m, err := sharding.Found(f.Cluster, f.Nodes, f.Lanes, f.Replicas)
	for err == nil && len(m.Groups) < f.Shards {
		m, err = m.WithSplit(m.Widest())
	}
	return m, err
}

// Names returns the names of the nodes, as a list for messages.
func (f *Founding) Names() string {
	var names []string
	for _, n := range f.Nodes {
		names = append(names, string(n.ID))
	}
	return strings.Join(names, ", ")
}

// Node returns the node with a name, if it takes part.
func (f *Founding) Node(id sharding.NodeID) (sharding.Node, bool) {
	for _, n := range f.Nodes {
		if n.ID == id {
			return n, true
		}
	}
	return sharding.Node{}, false
}

// Append encodes a founding:
//
//	version u8 · cluster u64 · nodes · shards varint · replicas varint · lanes varint if not 0
func (f *Founding) Append(dst []byte) []byte {
	dst = append(dst, wireVersion)
	dst = binary.BigEndian.AppendUint64(dst, f.Cluster)
	dst = sharding.AppendNodes(dst, f.Nodes)
	dst = binary.AppendUvarint(dst, uint64(f.Shards))
	dst = binary.AppendUvarint(dst, uint64(f.Replicas))
	if f.Lanes > 0 {
		dst = binary.AppendUvarint(dst, uint64(f.Lanes))
	}
	return dst
}

// DecodeFounding decodes a founding and checks that it yields a valid map.
func DecodeFounding(b []byte) (*Founding, error) {
	d := versioned(b)
	f := &Founding{Cluster: d.U64(), Nodes: sharding.DecodeNodes(d)}
	f.Shards = int(min(d.Uvarint(), sharding.ShardLimit+1))
	f.Replicas = int(min(d.Uvarint(), sharding.MaxReplicas+1))
	if d.Left() > 0 {
		f.Lanes = int(min(d.Uvarint(), sharding.MaxLanes+1))
	}
	if err := d.Finish(); err != nil {
		return nil, err
	}
	if _, err := f.FirstMap(); err != nil {
		return nil, fmt.Errorf("founding: %w", err)
	}
	return f, nil
}

// RandomID returns a random ID for a cluster, a data directory or a process.
func RandomID() uint64 {
	var b [8]byte
	rand.Read(b[:]) // never fails: it crashes the program instead
	return binary.BigEndian.Uint64(b[:])
}

// FormatID formats the ID of a cluster or a data directory for people.
func FormatID(id uint64) string { return fmt.Sprintf("%016x", id) }

// wireVersion is the first byte of encoded foundings and snapshot notes.
const wireVersion = 1

func versioned(b []byte) *codec.Decoder { return codec.NewVersioned(b, "protocol", wireVersion) }
