package raftnet

import (
	"encoding/binary"
	"math"
	"time"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/transport"
)

// Raft's own signs of life wait for its main loop, which waits for the disk. So nodes that share a group also send
// each other beats, which wait for neither. A beat names the groups that run on its node, and those in which the node
// leads or is being elected. It also says how long the node's syncs take, so that a disk that hangs counts as silence.

const (
	// beatInterval is the time between two beats. They leave together with the lazy messages.
	beatInterval = lazyDelay
	// beatShard is the shard in the record of a beat. No group has it.
	beatShard = math.MaxUint32
	// latenessWindow is roughly how many ticks the average of their lateness covers.
	latenessWindow = 8
)

// nodeBeat is the message of kindBeat:
//
//	process u64 · pending sync · last sync · lateness · count · count × (shard u32 · term)
//
// All other fields are varints, and durations are in microseconds.
type nodeBeat struct {
	process  uint64 // differs after a restart
	syncs    SyncTimes
	lateness time.Duration // how late the node's timers fire
	groups   []groupBeat
}

// groupBeat says that a replica runs. term is the one in which it leads or may still be elected, or 0.
type groupBeat struct {
	shard uint32
	term  uint64
}

// SyncTimes describes a node's disk.
type SyncTimes struct {
	Pending time.Duration // the age of the oldest write that is not durable yet
	Last    time.Duration // how long the last write took
}

func (s SyncTimes) longest() time.Duration { return max(s.Pending, s.Last) }

func appendBeat(dst []byte, b *nodeBeat) []byte {
	dst = binary.BigEndian.AppendUint64(dst, b.process)
	for _, d := range []time.Duration{b.syncs.Pending, b.syncs.Last, b.lateness} {
		dst = appendDuration(dst, d)
	}

	dst = binary.AppendUvarint(dst, uint64(len(b.groups)))
	for _, g := range b.groups {
		dst = binary.AppendUvarint(binary.BigEndian.AppendUint32(dst, g.shard), g.term)
	}
	return dst
}

func readBeat(r *codec.Decoder) *nodeBeat {
	const minGroupBytes = 5
	b := &nodeBeat{process: r.U64(), syncs: SyncTimes{Pending: duration(r), Last: duration(r)}, lateness: duration(r)}

	n := number(r)
	if n > uint64(r.Left()/minGroupBytes) {
		r.Fail("too many groups: got %d in %d bytes", n, r.Left())
		return b
	}
	for range n {
		b.groups = append(b.groups, groupBeat{shard: r.U32(), term: number(r)})
	}
	return b
}

// runBeats sends beats and lets the groups check for silence, until the Net is closed.
func (n *Net) runBeats() {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		due := nextBeat(time.Now())
		timer.Reset(time.Until(due))
		select {
		case <-timer.C:
		case <-n.stop:
			return
		}

		// A pause of the process is no measure of its load, and must not dominate the average for long.
		late, average := min(time.Since(due), beatInterval), n.timerLateness()
		n.lateness.Store(int64(average + (late-average)/latenessWindow))
		n.sendBeats()
	}
}

func (n *Net) timerLateness() time.Duration { return time.Duration(n.lateness.Load()) }

func (n *Net) sendBeats() {
	shared := make(map[raft.ServerAddress][]groupBeat)
	for _, g := range n.allGroups() {
		l := g.local.Load()
		if l == nil {
			continue
		}
		servers := l.servers()
		beat := groupBeat{g.shard, g.activeTerm(l, votersOf(servers))}
		for _, s := range servers {
			shared[s.Address] = append(shared[s.Address], beat)
		}
		if beat.term == 0 { // otherwise the replica leads, or may still be elected
			g.checkSilence(l)
		}
	}
	delete(shared, n.cfg.Self)

	beat := nodeBeat{process: n.process, syncs: n.cfg.Syncs(), lateness: n.timerLateness()}
	for server, groups := range shared {
		if node, _ := Node(server); n.cfg.Mixed() && !n.cfg.KnowsBeats(node) {
			continue
		}
		beat.groups = groups
		n.post(server, record{shard: beatShard}, &beat, beatInterval)
	}
}

// post sends a message on the control queue, unless that takes longer than its lifetime.
func (n *Net) post(to raft.ServerAddress, rec record, msg any, lifetime time.Duration) {
	node, ok := Node(to)
	if !ok {
		return
	}
	rec.kind = messageKind(msg)
	frame, head := n.encode(to, rec, msg)
	n.send(node, transport.QueueControl, outgoing{destination: to, frame: frame, head: head, lazy: rec.lazy, expires: time.Now().Add(lifetime)})
}

// receiveBeat passes a beat to all groups, since it also matters to those that it omits.
func (n *Net) receiveBeat(src raft.ServerAddress, b *nodeBeat) {
	s := sign{at: time.Now(), sync: b.syncs.longest()}
	s.stall = max(0, b.syncs.Pending-stallFactor*n.cfg.Syncs().longest())
	n.noteBeat(src, b, s)

	terms := make(map[uint32]uint64, len(b.groups))
	for _, g := range b.groups {
		terms[g.shard] = g.term
	}
	for _, g := range n.allGroups() {
		term, runs := terms[g.shard]
		g.hearBeat(src, s, term, runs)
	}
}
