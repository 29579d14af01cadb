package coordinator

import (
	"slices"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/sharding"
)

// A shard that owns a whole lane gets the lane's commands. If a lane has several shards, each of them
// gets every command with only its own keys, under the same number. So when a shard is split, its
// successors can be sent what it may have got, and apply only what it has not: they know the numbers
// that it has processed.
//
// A shard remembers how many pairs a command deleted, but its child does not, so that they are counted
// once. So a shard that may have processed such a command before it was split is asked again, even if it
// has none of the keys any more.

// assign gives the shards of a map their commands.
func (w *writeCall) assign(m *sharding.Map) error {
	if m.Lanes == 0 { // no shard has been split, or this is a view
		for _, lane := range w.lanes {
			lane.shard = m.GroupOf(lane.slots.First).Shard
			if w.parts != nil {
				lane.restoreStates(w.known)
			}
		}
		w.parts = w.lanes
		return nil
	}
	w.begun = w.begun || !w.neverSent()
	before := w.parts
	w.parts = make([]*part, 0, len(w.lanes))
	for _, lane := range w.lanes {
		shards := m.ShardsIn(lane.slots)
		if len(shards) == 1 {
			lane.shard = shards[0].Shard
			w.parts = append(w.parts, lane)
			continue
		}
		counts := w.count != countNone && (w.begun || w.source != fromSession)
		parts, err := lane.divide(shards, counts)
		if err != nil {
			return err
		}
		for _, p := range parts {
			if len(p.commands) == 0 {
				continue
			}
			p.restoreStates(w.known)
			if counts {
				w.restoreCounts(p, lane, before)
			}
			w.parts = append(w.parts, p)
		}
	}
	return nil
}

// restoreCounts decides which of a part's commands still have to ask for a count. Another node may have sent a
// client's call before.
func (w *writeCall) restoreCounts(p, lane *part, before []*part) {
	for _, old := range before {
		// A count covers all slots that the shard had in our map: a node adds the count of a child that we
		// don't know yet (serve_reroute.go), and later children have none.
		if !old.slots.Contains(p.slots.First) {
			continue
		}
		for n, c := range old.commands {
			p.commands[n].counted = c.counted
		}
	}
	sent := func(i int) bool { return w.known[i] != wire.NotApplied }
	reached := true // a shard processes numbers in order, so it cannot be past an unsent command
	for n, c := range p.commands {
		switch {
		case !c.counts:
			reached = reached && (len(c.positions) == 0 || slices.ContainsFunc(c.positions, sent))
		case c.counted:
			c.counts = false
		case reached && slices.ContainsFunc(lane.commands[n].positions, sent):
			c.state = wire.InDoubt
		case w.source != fromSession:
			c.state = wire.NotApplied
		default:
			c.counts = false
		}
	}
}

// awaitsCount reports whether a shard has yet to say how many pairs it has deleted.
func (p *part) awaitsCount() bool {
	return slices.ContainsFunc(p.commands, func(c *command) bool { return c.counts && !c.counted && c.state != wire.Refused })
}

// divide divides the commands of a lane among its shards. The numbers of a call that have no keys for
// a shard, but are followed by some that do, become placeholders. If counts are needed, all do.
func (p *part) divide(shards []sharding.Group, counts bool) ([]*part, error) {
	parts, done := make([]*part, len(shards)), make([]int, len(shards))
	for i := range shards {
		parts[i] = &part{shard: shards[i].Shard, slots: shards[i].Range}
	}
	begin := 0 // first command of the call that command n belongs to
	for n, c := range p.commands {
		if !codec.SameCall(p.commands[begin].bytes, c.bytes) {
			begin = n
		}
		positions, key := make([][]int, len(shards)), 0
		shares, err := codec.Divide(c.bytes, len(shards), func(bucket uint64, name []byte) int {
			slot, i := sharding.SlotOf(sharding.Hash(bucket, name)), 0
			for i < len(shards)-1 && shards[i].Range.Last < slot {
				i++
			}
			if key < len(c.positions) { // not a piece of a value
				positions[i] = append(positions[i], c.positions[key])
			}
			key++
			return i
		})
		if err != nil {
			return nil, err
		}
		for i, share := range shares {
			if share == nil && counts {
				if share, err = codec.Placeholder(c.bytes); err != nil {
					return nil, err
				}
				parts[i].commands = append(parts[i].commands, &command{bytes: share, counts: true})
				done[i] = n + 1
				continue
			}
			if share == nil {
				continue
			}
			if len(share) == len(c.bytes) { // the end of a change also stands for the keys of its pieces
				positions[i] = c.positions
			}
			for _, skipped := range p.commands[max(begin, done[i]):n] {
				placeholder, err := codec.Placeholder(skipped.bytes)
				if err != nil {
					return nil, err
				}
				parts[i].commands = append(parts[i].commands, &command{bytes: placeholder})
			}
			parts[i].commands = append(parts[i].commands, &command{bytes: share, positions: positions[i]})
			done[i] = n + 1
		}
	}
	return parts, nil
}
