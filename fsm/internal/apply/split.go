package apply

import (
	"encoding/binary"
	"fmt"
	"maps"
	"slices"

	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/fsm/internal/logentry"
	"github.com/manykv/manykv/internal/codec"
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

// Children returns the published children, by number. The caller must not change them.
func (st *State) Children() []layout.Child { return *st.children.Load() }

// split applies a split command. The result is the index with which the child began.
func (st *State) split(b *Batch, e *Entry) (Result, error) {
	child, first, servers, err := codec.DecodeSplit(e.Command)
	if err != nil {
		return Result{Err: logentry.Invalid(err)}, nil
	}
	c := layout.Child{
		Shard: sharding.Shard(child), Slots: sharding.Range{First: first, Last: st.rec.Owned.Last},
		Born: e.Index, Servers: slices.Clone(servers),
	}
	known := st.Children()
	at, found := slices.BinarySearchFunc(known, c.Shard, func(k layout.Child, s sharding.Shard) int { return int(k.Shard) - int(s) })
	if found {
		return Result{Value: known[at].Born}, nil
	}
	rest := sharding.Range{First: st.rec.Owned.First, Last: c.Slots.First - 1}
	if !st.rec.Owns || c.Slots.First <= st.rec.Owned.First || c.Slots.First > st.rec.Owned.Last || c.Shard == sharding.Meta || c.Shard == st.shard {
		return Result{Err: fmt.Errorf("%w: shard %d, which owns %d to %d, cannot split at %d into shard %d",
			kv.ErrInvalid, st.shard, st.rec.Owned.First, st.rec.Owned.Last, c.Slots.First, c.Shard)}, nil
	}
	if refusal := st.childRefusal(c.Slots); refusal != nil {
		return Result{Err: refusal}, nil
	}
	if e.Childless {
		err = st.nameKeyspace(b, layout.Residence{Keyspace: st.keyspace(), Left: st.keyspace()}) // the next start removes the rows that nobody owns
	} else {
		err = st.childRows(b, c.Shard, c.Slots)
	}
	if err != nil {
		return Result{}, err
	}
	if err := b.set(layout.ChildKey(st.shard, c.Shard), layout.AppendChild(nil, &c)); err != nil {
		return Result{}, err
	}
	known = slices.Insert(slices.Clip(known), at, c) // into a new array
	st.children.Store(&known)
	st.own(rest)
	b.Split = true
	return Result{Value: e.Index}, nil
}

// maxChildPieces limits the pieces that a split copies. Calls with more than a value's size are large changes, and have a
// limit of their own: otherwise a single abandoned one would prevent splits until its session expires.
const maxChildPieces, maxChildChanges = 16 << 20, 64 << 20

// childRefusal returns why the shard cannot split now, or nil.
func (st *State) childRefusal(slots sharding.Range) error {
	var pieces, changes uint64
	for _, s := range st.sessions.byClient {
		for i := range s.Calls {
			switch c := &s.Calls[i]; {
			case !c.hasPieceIn(slots):
			case c.PieceBytes > kv.MaxValueBytes:
				changes += c.PieceBytes
			default:
				pieces += c.PieceBytes
			}
		}
	}
	if pieces > maxChildPieces {
		return fmt.Errorf("%w: unfinished values have %d bytes, a split copies at most %d", kv.ErrBusy, pieces, maxChildPieces)
	}
	if changes > maxChildChanges {
		return fmt.Errorf("%w: unfinished changes have %d bytes, a split copies at most %d", kv.ErrBusy, changes, maxChildChanges)
	}
	return nil
}

// hasPieceIn reports whether the call has stored pieces of a value or a change in some slots.
func (c *Call) hasPieceIn(slots sharding.Range) bool {
	return c.PieceBytes > 0 && slots.Contains(sharding.SlotOf(c.hash))
}

// childRows adds the rows with which a shard begins that gets some of this shard's slots: the
// record, at the position and time of the current entry; the keyspace, which both shards share; the
// dropped, ordered and renamed buckets; the sessions, because the child must know which entries were processed; and the
// pieces of unfinished values and changes of its keys. The caller then reduces this shard's slots with own.
func (st *State) childRows(b *Batch, child sharding.Shard, slots sharding.Range) error {
	rec := layout.Record{Index: st.rec.Index, Term: 1, Time: st.rec.Time, Gaps: st.rec.Gaps, Owns: true, Owned: slots}
	if err := b.set(layout.Key(child, layout.TagRecord, ""), rec.Append(nil)); err != nil {
		return err
	}
	if err := b.set(layout.LocalKey(child, layout.LocalKeyspace), layout.Residence{Keyspace: st.keyspace()}.Append(nil)); err != nil {
		return err
	}
	for _, id := range *st.droppedIDs.Load() {
		if err := b.set(layout.NumberedKey(child, layout.TagDropped, id), nil); err != nil {
			return err
		}
	}
	for _, o := range *st.nextOrders {
		if err := putOrder(b, child, o); err != nil {
			return err
		}
	}
	if err := st.childFences(b, child); err != nil {
		return err
	}
	if err := st.childSpilled(b, child, slots); err != nil {
		return err
	}
	return st.childSessions(b, child, slots)
}

// childSessions copies the sessions in memory. All writes of the shard wait for it, and there can be 65,536: so it
// allocates nothing for each, and sorts them, since Pebble inserts sorted rows much faster.
func (st *State) childSessions(b *Batch, child sharding.Shard, slots sharding.Range) error {
	clients := slices.AppendSeq(make([]uint64, 0, len(st.sessions.byClient)), maps.Keys(st.sessions.byClient))
	slices.Sort(clients)
	var copied Session
	var row []byte
	key := layout.NumberedKey(child, layout.TagSession, 0)
	for _, client := range clients {
		s := st.sessions.byClient[client]
		copied = Session{Client: client, Last: s.Last, Index: s.Index, Acked: s.Acked, Calls: append(copied.Calls[:0], s.Calls...)}
		if err := st.inheritCalls(b, child, &copied, slots); err != nil {
			return err
		}
		binary.BigEndian.PutUint64(key[layout.NameOffset:], client)
		row = copied.Append(row[:0])
		if err := b.SetForChild(key, row); err != nil {
			return err
		}
	}
	return nil
}

// inheritCalls makes the calls in a copy of a session those of the child, and copies the pieces that it owns.
func (st *State) inheritCalls(b *Batch, child sharding.Shard, s *Session, slots sharding.Range) error {
	for i := range s.Calls {
		c := &s.Calls[i]
		c.Inherited = c.Next
		if !c.hasPieceIn(slots) {
			c.PieceBytes, c.hash = 0, 0
			continue
		}
		err := st.eachPiece(b, s.Client, c, func(offset uint64, part []byte) error {
			return b.set(layout.NumberedKey(child, layout.TagPiece, s.Client, c.Seq, offset), part)
		})
		if err != nil {
			return err
		}
	}
	return nil
}
