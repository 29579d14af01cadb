package fsm

import (
	"encoding/binary"
	"fmt"
	"maps"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/manykv/manykv/fsm/internal/layout"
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

func loadChildren(from pebble.Reader, shard sharding.Shard) ([]Child, error) {
	return pebblerow.Load(from, shard, "children", layout.Key(shard, layout.TagChild, ""), layout.DecodeChild)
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
	b, err := pebblerow.Get(s.db, layout.Key(shard, layout.TagRecord, ""))
	return b != nil || IsDamage(err), s.unlessRepairable(err)
}

// Child returns what the rows of a parent say about one of its children, or nil if they don't mention it. The
// parent's machine need not be open. A damaged row counts as missing.
func (s *Store) Child(parent, child sharding.Shard) (*Child, error) {
	if err := s.acquire(); err != nil {
		return nil, err
	}
	defer s.release()
	name := layout.ChildKey(parent, child)
	b, err := pebblerow.Get(s.db, name) // a split is never buffered
	if err != nil || b == nil {
		return nil, s.unlessRepairable(err)
	}
	c, err := layout.DecodeChild(name[layout.NameOffset:], b)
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
		Shard: sharding.Shard(child), Slots: sharding.Range{First: first, Last: d.rec.Owned.Last},
		Born: e.Index, Servers: slices.Clone(servers),
	}
	known := d.Children()
	at, found := slices.BinarySearchFunc(known, c.Shard, func(k Child, s sharding.Shard) int { return int(k.Shard) - int(s) })
	if found {
		return Result{Value: known[at].Born}, nil
	}
	rest := sharding.Range{First: d.rec.Owned.First, Last: c.Slots.First - 1}
	if !d.rec.Owns || c.Slots.First <= d.rec.Owned.First || c.Slots.First > d.rec.Owned.Last || c.Shard == sharding.Meta || c.Shard == d.shard {
		return Result{Err: fmt.Errorf("%w: shard %d, which owns %d to %d, cannot split at %d into shard %d",
			kv.ErrInvalid, d.shard, d.rec.Owned.First, d.rec.Owned.Last, c.Slots.First, c.Shard)}, nil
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
	if err := b.Set(layout.ChildKey(d.shard, c.Shard), layout.AppendChild(nil, &c), nil); err != nil {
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
	rec := layout.Record{Position: Position{Index: d.rec.Index, Term: 1}, Time: d.rec.Time, Owns: true, Owned: slots}
	if err := b.Set(layout.Key(child, layout.TagRecord, ""), rec.Append(nil), nil); err != nil {
		return err
	}
	if err := b.Set(layout.LocalKey(child, layout.LocalKeyspace), layout.Residence{Keyspace: d.keyspace()}.Append(nil), nil); err != nil {
		return err
	}
	for _, id := range *d.droppedIDs.Load() {
		if err := b.Set(layout.NumberedKey(child, layout.TagDropped, id), nil, nil); err != nil {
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
	key := layout.NumberedKey(child, layout.TagSession, 0)
	for _, client := range clients {
		s := d.sessions.byClient[client]
		copied = session{client: client, last: s.last, index: s.index, acked: s.acked, calls: append(copied.calls[:0], s.calls...)}
		if err := d.inheritCalls(b, child, &copied, slots); err != nil {
			return err
		}
		binary.BigEndian.PutUint64(key[layout.NameOffset:], client)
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
			return b.Set(layout.NumberedKey(child, layout.TagPiece, s.client, c.seq, offset), part, nil)
		})
		if err != nil {
			return err
		}
	}
	return nil
}
