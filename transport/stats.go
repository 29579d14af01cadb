package transport

import "sync/atomic"

// Stats holds counters since Open, except for the last four fields, which are current values.
type Stats struct {
	BytesIn, BytesOut     uint64 // frames of streams, with headers, without QUIC's overhead
	FramesIn, FramesOut   uint64
	WritesOut             uint64 // FramesOut / WritesOut is how many frames shared a write
	Served                uint64 // handlers run
	RefusedCalls          uint64 // requests of others that were not run: over budget, too many, too large, shutting down
	RefusedSends          uint64 // one-way messages that we could not queue
	Dials, DialFailures   uint64
	RefusedPeers          uint64 // handshakes that ended because of a certificate
	BadStreams            uint64 // connections ended because of invalid data
	PacketsIn, PacketsOut uint64 // gossip datagrams; those with a wrong key are not counted in PacketsIn
	ForgedPackets         uint64 // dropped: not sealed with our gossip key
	DroppedPackets        uint64 // dropped: nobody read Packets fast enough
	DroppedStreams        uint64 // reset: nobody took Streams fast enough
	BulkIn, BulkOut       uint64 // bytes of bulk streams
	RefusedBulk           uint64 // bulk streams of others that were reset: too many, not wanted here, shutting down

	InflightBytes int64 // requests being received or handled, and unsent answers unless Config.Answers counts them
	Dialled       int64 // connections; on TCP, those to one peer for one purpose count as one
	DialledTCP    int64 // dialled connections that use TCP
	Accepted      int64 // connections, including handshakes in progress
}

// counters is the live form of Stats.
type counters struct {
	bytesIn, bytesOut, framesIn, framesOut, writesOut atomic.Uint64
	served, refusedCalls, refusedSends                atomic.Uint64
	dials, dialFailures, refusedPeers, badStreams     atomic.Uint64
	packetsIn, packetsOut, forged                     atomic.Uint64
	droppedPackets, droppedStreams                    atomic.Uint64
	bulkIn, bulkOut, refusedBulk                      atomic.Uint64
	dialled, dialledTCP, accepted                     atomic.Int64
}

// Stats returns the counters. Each is exact, but they are not read at the same moment.
func (t *Transport) Stats() Stats {
	c := &t.stats
	return Stats{
		BytesIn: c.bytesIn.Load(), BytesOut: c.bytesOut.Load(),
		FramesIn: c.framesIn.Load(), FramesOut: c.framesOut.Load(), WritesOut: c.writesOut.Load(),
		Served: c.served.Load(), RefusedCalls: c.refusedCalls.Load(), RefusedSends: c.refusedSends.Load(),
		Dials: c.dials.Load(), DialFailures: c.dialFailures.Load(),
		RefusedPeers: c.refusedPeers.Load(), BadStreams: c.badStreams.Load(),
		PacketsIn: c.packetsIn.Load(), PacketsOut: c.packetsOut.Load(),
		ForgedPackets: c.forged.Load(), DroppedPackets: c.droppedPackets.Load(),
		DroppedStreams: c.droppedStreams.Load(),
		BulkIn:         c.bulkIn.Load(), BulkOut: c.bulkOut.Load(), RefusedBulk: c.refusedBulk.Load(),
		InflightBytes: t.gate.bytes.Used() + t.gate.pollBytes.Used(),
		Dialled:       c.dialled.Load(), DialledTCP: c.dialledTCP.Load(), Accepted: c.accepted.Load(),
	}
}
