package fsm

import (
	"encoding/binary"
	"fmt"
	"maps"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/manykv/manykv/fsm/internal/logentry"
	"github.com/manykv/manykv/fsm/internal/pebblerow"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// A shard, the parent, splits with one entry of its log. The batch of this entry has the parent's
// smaller range and the whole state of the new shard, its child, at the same position. So each slot
// has one owner at each position, and a store that has the entry also has the child. The child's log
// continues after the entry: versions and positions of its keys never go back.
//
// A parent remembers its children. A repeated command changes nothing, and a node that stops before
// the child's replica has started finds here what is missing (package replica).

// Child is a shard that was split off another one.
type Child struct {
	Shard   sharding.Shard
	Slots   sharding.Range // the slots with which it began
	Born    uint64         // index of the entry in the parent's log with which it began
	Servers []byte         // its first voters, as in the entry
}

// append encodes a child's row: first slot u16 · last slot u16 · born u64 · servers string.
func (c *Child) append(dst []byte) []byte {
	dst = binary.BigEndian.AppendUint16(dst, c.Slots.First)
	dst = binary.BigEndian.AppendUint16(dst, c.Slots.Last)
	dst = binary.BigEndian.AppendUint64(dst, c.Born)
	return kv.AppendBytes(dst, c.Servers)
}

func decodeChild(name, row []byte) (Child, error) {
	if len(name) != shardBytes {
		return Child{}, fmt.Errorf("a name of %d bytes, want %d", len(name), shardBytes)
	}
	d := kv.NewDecoder(row)
	c := Child{
		Shard: sharding.Shard(binary.BigEndian.Uint32(name)),
		Slots: sharding.Range{First: d.U16(), Last: d.U16()}, Born: d.U64(), Servers: slices.Clone(d.Bytes()),
	}
	return c, d.Finish()
}

// childKey returns the key of a child's row, which belongs to the parent.
func childKey(parent, child sharding.Shard) []byte {
	return pebblerow.Key(parent, tagChild, string(shardPrefix(child)))
}

func loadChildren(from pebble.Reader, shard sharding.Shard) ([]Child, error) {
	return pebblerow.Load(from, shard, "children", pebblerow.Key(shard, tagChild, ""), decodeChild)
}

// Children returns the shards that were split off this one, by number. A state that includes an entry
// with which the shard has split is never seen before its child is here. The caller must not change them.
func (d *Data) Children() []Child { return *d.children.Load() }

// Holds reports whether the store has the state of a data shard whose machine is not open. An
// unreadable state counts.
func (s *Store) Holds(shard sharding.Shard) (bool, error) {
	if err := s.acquire(); err != nil {
		return false, err
	}
	defer s.release()
	b, err := pebblerow.Get(s.db, pebblerow.Key(shard, tagRecord, ""))
	return b != nil || IsDamage(err), s.unlessRepairable(err)
}

// Child returns what the rows of a parent say about one of its children, or nil if they don't mention it. The
// parent's machine need not be open. A damaged row counts as missing.
func (s *Store) Child(parent, child sharding.Shard) (*Child, error) {
	if err := s.acquire(); err != nil {
		return nil, err
	}
	defer s.release()
	name := childKey(parent, child)
	b, err := pebblerow.Get(s.db, name) // a split is never buffered
	if err != nil || b == nil {
		return nil, s.unlessRepairable(err)
	}
	c, err := decodeChild(name[rowBytes:], b)
	if err != nil {
		return nil, fmt.Errorf("fsm: child %d of shard %d: %w", child, parent, err)
	}
	return &c, nil
}

// split applies a split command. The result is the index with which the child began.
func (d *Data) split(b *rowBatch, e *Entry) (Result, error) {
	child, first, servers, err := kv.DecodeSplit(e.Command)
	if err != nil {
		return Result{Err: logentry.Invalid(err)}, nil
	}
	c := Child{
		Shard: sharding.Shard(child), Slots: sharding.Range{First: first, Last: d.rec.owned.Last},
		Born: e.Index, Servers: slices.Clone(servers),
	}
	known := d.Children()
	at, found := slices.BinarySearchFunc(known, c.Shard, func(k Child, s sharding.Shard) int { return int(k.Shard) - int(s) })
	if found {
		return Result{Value: known[at].Born}, nil
	}
	rest := sharding.Range{First: d.rec.owned.First, Last: c.Slots.First - 1}
	if !d.rec.owns || c.Slots.First <= d.rec.owned.First || c.Slots.First > d.rec.owned.Last || c.Shard == sharding.Meta || c.Shard == d.shard {
		return Result{Err: fmt.Errorf("%w: shard %d, which owns %d to %d, cannot split at %d into shard %d",
			kv.ErrInvalid, d.shard, d.rec.owned.First, d.rec.owned.Last, c.Slots.First, c.Shard)}, nil
	}
	if refusal := d.childRefusal(c.Slots); refusal != nil {
		return Result{Err: refusal}, nil
	}
	if e.Childless {
		err = d.giveUp(b)
	} else {
		err = d.childRows(b, c.Shard, c.Slots)
	}
	if err != nil {
		return Result{}, err
	}
	if err := b.Set(childKey(d.shard, c.Shard), c.append(nil), nil); err != nil {
		return Result{}, err
	}
	known = slices.Insert(slices.Clip(known), at, c) // into a new array
	d.children.Store(&known)
	d.own(rest)
	b.split = true
	return Result{Value: e.Index}, nil
}

// maxChildPieces limits the pieces that a split copies.
const maxChildPieces = 16 << 20

// childRefusal returns why the shard cannot split now, or nil.
func (d *Data) childRefusal(slots sharding.Range) error {
	pieces := uint64(0)
	for _, s := range d.sessions.byClient {
		for i := range s.calls {
			if s.calls[i].hasPieceIn(slots) {
				pieces += s.calls[i].pieceBytes
			}
		}
	}
	if pieces > maxChildPieces {
		return fmt.Errorf("%w: unfinished values have %d bytes, a split copies at most %d", kv.ErrBusy, pieces, maxChildPieces)
	}
	return nil
}

// hasPieceIn reports whether the call has stored pieces of a value whose key is in some slots.
func (c *call) hasPieceIn(slots sharding.Range) bool {
	return c.pieceBytes > 0 && slots.Contains(sharding.SlotOf(c.hash))
}

// childRows adds the rows with which a shard begins that gets some of this shard's slots: the
// record, at the position and time of the current entry; the keyspace, which both shards share; the
// dropped, ordered and renamed buckets; the sessions, because the child must know which entries were processed; and the
// pieces of unfinished values of its keys. The batch must be indexed, so that it is written to
// Pebble and not to this shard's buffer. The caller then reduces this shard's slots with own.
func (d *Data) childRows(b *rowBatch, child sharding.Shard, slots sharding.Range) error {
	rec := record{Position: Position{Index: d.rec.Index, Term: 1}, time: d.rec.time, owns: true, owned: slots}
	if err := b.Set(pebblerow.Key(child, tagRecord, ""), rec.append(nil), nil); err != nil {
		return err
	}
	if err := b.Set(localKey(child, localKeyspace), residence{keyspace: d.keyspace()}.append(nil), nil); err != nil {
		return err
	}
	for _, id := range *d.droppedIDs.Load() {
		if err := b.Set(pebblerow.NumberedKey(child, tagDropped, id), nil, nil); err != nil {
			return err
		}
	}
	for _, o := range *d.nextOrders {
		if err := putOrder(b, child, o); err != nil {
			return err
		}
	}
	if err := d.childFences(b, child); err != nil {
		return err
	}
	if err := d.childSpilled(b, child, slots); err != nil {
		return err
	}
	return d.childSessions(b, child, slots)
}

// childSessions copies the sessions in memory. All writes of the shard wait for it, and there can be 65,536: so it
// allocates nothing for each, and sorts them, since Pebble inserts sorted rows much faster.
func (d *Data) childSessions(b *rowBatch, child sharding.Shard, slots sharding.Range) error {
	clients := slices.AppendSeq(make([]uint64, 0, len(d.sessions.byClient)), maps.Keys(d.sessions.byClient))
	slices.Sort(clients)
	b.rows = slices.Grow(b.rows, len(clients)+1)
	var copied session
	var row []byte
	key := pebblerow.NumberedKey(child, tagSession, 0)
	for _, client := range clients {
		s := d.sessions.byClient[client]
		copied = session{client: client, last: s.last, index: s.index, acked: s.acked, calls: append(copied.calls[:0], s.calls...)}
		if err := d.inheritCalls(b, child, &copied, slots); err != nil {
			return err
		}
		binary.BigEndian.PutUint64(key[rowBytes:], client)
		row = copied.append(row[:0])
		if err := b.Set(key, row, nil); err != nil {
			return err
		}
	}
	return nil
}

// inheritCalls makes the calls in a copy of a session those of the child, and copies the pieces that it owns.
func (d *Data) inheritCalls(b *rowBatch, child sharding.Shard, s *session, slots sharding.Range) error {
	for i := range s.calls {
		c := &s.calls[i]
		c.inherited = c.next
		if !c.hasPieceIn(slots) {
			c.pieceBytes, c.hash = 0, 0
			continue
		}
		err := d.eachPiece(b, s.client, c, func(offset uint64, part []byte) error {
			return b.Set(pebblerow.NumberedKey(child, tagPiece, s.client, c.seq, offset), part, nil)
		})
		if err != nil {
			return err
		}
	}
	return nil
}
