package health

import (
	"encoding/binary"
	"maps"
	"slices"
	"time"

	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/sharding"
)

// Append appends the view's encoding, which is the same in the log, on disk and on the wire:
//
//	version u64 · count varint · count × node, sorted by id
//	node: id string · cause string · measured · typical · slow since · loss varint ·
//	      typical loss varint · relapses varint · drained since · down since · down for · lost flag
//
// Durations are nanoseconds, and times are Unix milliseconds or 0 for none, all as varints.
func (v View) Append(dst []byte) []byte {
	dst = binary.BigEndian.AppendUint64(dst, v.Version)
	dst = binary.AppendUvarint(dst, uint64(len(v.Nodes)))
	for _, id := range slices.Sorted(maps.Keys(v.Nodes)) {
		n := v.Nodes[id]
		dst = codec.AppendString(codec.AppendString(dst, string(id)), string(n.Slow.Cause))
		for _, number := range []int64{
			int64(n.Slow.Measured), int64(n.Slow.Typical), unixMilli(n.Slow.Since),
			int64(n.Slow.Loss), int64(n.Slow.TypicalLoss), int64(n.Relapses),
			unixMilli(n.Drained), unixMilli(n.Down.Since), int64(n.Down.For),
		} {
			dst = binary.AppendUvarint(dst, uint64(number))
		}
		dst = codec.AppendBool(dst, n.Down.Lost)
	}
	return dst
}

// Decode reads what View.Append wrote.
func Decode(b []byte) (View, error) {
	const minNodeBytes = 12
	d := codec.NewDecoder(b)
	v := View{Version: d.U64()}
	count := d.Count(minNodeBytes)
	if count > sharding.NodeLimit {
		d.Fail("%d nodes, at most %d are allowed", count, sharding.NodeLimit)
		count = 0
	}
	v.Nodes = make(map[sharding.NodeID]Node, count)
	duration := func() time.Duration { return time.Duration(d.Uvarint()) }
	for range count {
		id := sharding.NodeID(d.String())
		v.Nodes[id] = Node{
			Slow: Slowness{
				Cause: Cause(d.String()), Measured: duration(), Typical: duration(), Since: readTime(d),
				Loss: uint16(d.Uvarint()), TypicalLoss: uint16(d.Uvarint()),
			},
			Relapses: int(d.Uvarint()),
			Drained:  readTime(d),
			Down:     Outage{Since: readTime(d), For: duration(), Lost: d.Bool()},
		}
	}
	return v, d.Finish()
}

// maxMilli is the end of the year 9999. JSON cannot express later times.
const maxMilli = 253402300799999

// unixMilli encodes a time, even that of a clock that is far off.
func unixMilli(t time.Time) int64 {
	if t.IsZero() {
		return 0
	}
	return min(max(t.UnixMilli(), 1), maxMilli)
}

func readTime(d *codec.Decoder) time.Time {
	milli := d.Uvarint()
	if milli == 0 {
		return time.Time{}
	}
	return time.UnixMilli(int64(min(milli, maxMilli))).UTC()
}
