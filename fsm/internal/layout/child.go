package layout

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/sharding"
)

// Child is a shard that was split off another one.
type Child struct {
	Shard   sharding.Shard
	Slots   sharding.Range // the slots with which it began
	Born    uint64         // index of the entry in the parent's log with which it began
	Servers []byte         // its first voters, as in the entry
}

// AppendChild encodes a child's row: first slot u16 · last slot u16 · born u64 · servers string.
func AppendChild(dst []byte, c *Child) []byte {
	dst = binary.BigEndian.AppendUint16(dst, c.Slots.First)
	dst = binary.BigEndian.AppendUint16(dst, c.Slots.Last)
	dst = binary.BigEndian.AppendUint64(dst, c.Born)
	return codec.AppendBytes(dst, c.Servers)
}

// DecodeChild reads what AppendChild has encoded.
func DecodeChild(name, row []byte) (Child, error) {
	if len(name) != ShardBytes {
		return Child{}, fmt.Errorf("a name of %d bytes, want %d", len(name), ShardBytes)
	}
	d := codec.NewDecoder(row)
	c := Child{
		Shard: sharding.Shard(binary.BigEndian.Uint32(name)),
		Slots: sharding.Range{First: d.U16(), Last: d.U16()}, Born: d.U64(), Servers: slices.Clone(d.Bytes()),
	}
	return c, d.Finish()
}

// ChildKey returns the key of a child's row, which belongs to the parent.
func ChildKey(parent, child sharding.Shard) []byte {
	return Key(parent, TagChild, string(ShardPrefix(child)))
}

// LoadChildren reads the children of a shard, by number.
func LoadChildren(scan Scan, shard sharding.Shard) ([]Child, error) {
	return Load(scan, shard, "children", Key(shard, TagChild, ""), DecodeChild)
}
