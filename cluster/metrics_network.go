package cluster

// networkMetrics describe certificates, connections, Raft's messages and gossip.
var networkMetrics = []metric{
	{family{"manykv_certificate_expiry_timestamp_seconds", "Unix time at which a certificate expires.", []string{"role"}}, gauge, func(g *metricsSnapshot) []sample {
		return []sample{{float64(g.status.Certificate.Until.Unix()), []string{"node"}}, {float64(g.status.CA.Until.Unix()), []string{"ca"}}}
	}},
	{family{"manykv_transport_bytes_total", "Bytes sent and received in calls and Raft messages, without snapshots.", []string{"direction"}}, counter, inOut(func(g *metricsSnapshot) (in, out uint64) { return g.transport.BytesIn, g.transport.BytesOut })},
	{family{"manykv_transport_frames_total", "Frames of calls and Raft messages sent and received.", []string{"direction"}}, counter, inOut(func(g *metricsSnapshot) (in, out uint64) { return g.transport.FramesIn, g.transport.FramesOut })},
	{family{"manykv_transport_bulk_bytes_total", "Bytes of snapshots sent and received.", []string{"direction"}}, counter, inOut(func(g *metricsSnapshot) (in, out uint64) { return g.transport.BulkIn, g.transport.BulkOut })},
	{family{"manykv_transport_writes_total", "Writes to connections. Several frames may share one.", nil}, counter, one(func(g *metricsSnapshot) uint64 { return g.transport.WritesOut })},
	{family{"manykv_transport_connections", "Open connections with nodes and clients.", []string{"direction"}}, gauge, inOut(func(g *metricsSnapshot) (in, out uint64) {
		return uint64(g.transport.Accepted), uint64(g.transport.Dialled)
	})},
	{family{"manykv_transport_carrier_connections", "Open connections that this node made to others.", []string{"carrier"}}, gauge, func(g *metricsSnapshot) []sample {
		tcp := g.transport.DialledTCP
		return []sample{{float64(tcp), []string{"tcp"}}, {float64(g.transport.Dialled - tcp), []string{"quic"}}}
	}},
	{family{"manykv_transport_dial_failures_total", "Failed attempts to connect.", nil}, counter, one(func(g *metricsSnapshot) uint64 { return g.transport.DialFailures })},
	{family{"manykv_transport_refused_peers_total", "Connections refused because of a certificate.", nil}, counter, one(func(g *metricsSnapshot) uint64 { return g.transport.RefusedPeers })},
	{family{"manykv_transport_bad_streams_total", "Connections closed because of invalid data.", nil}, counter, one(func(g *metricsSnapshot) uint64 { return g.transport.BadStreams })},

	{family{"manykv_raft_messages_total", "Raft messages of all shards sent and received.", []string{"direction"}}, counter, inOut(func(g *metricsSnapshot) (in, out uint64) { return g.raft.MessagesReceived, g.raft.MessagesSent })},
	{family{"manykv_raft_frames_total", "Frames that carried Raft messages.", []string{"direction"}}, counter, inOut(func(g *metricsSnapshot) (in, out uint64) { return g.raft.FramesReceived, g.raft.FramesSent })},
	{family{"manykv_raft_dropped_messages_total", "Raft messages that this node dropped.", []string{"reason"}}, counter, func(g *metricsSnapshot) []sample {
		r := &g.raft
		return []sample{
			{float64(r.DroppedQueueFull), []string{"queue full"}}, {float64(r.DroppedExpired), []string{"expired"}},
			{float64(r.DroppedUnsent), []string{"unsent"}}, {float64(r.DroppedForged), []string{"forged"}},
			{float64(r.DroppedMalformed), []string{"malformed"}}, {float64(r.DroppedNoGroup), []string{"no group"}},
			{float64(r.DroppedInboxFull), []string{"inbox full"}}, {float64(r.DroppedAbstained), []string{"abstained"}},
			{float64(r.DroppedLate), []string{"late"}},
		}
	}},
	{family{"manykv_raft_snapshots_total", "Snapshots sent and installed.", []string{"direction"}}, counter, inOut(func(g *metricsSnapshot) (in, out uint64) { return g.raft.SnapshotsReceived, g.raft.SnapshotsSent })},

	{family{"manykv_gossip_members", "Nodes known to gossip.", []string{"state"}}, gauge, func(g *metricsSnapshot) []sample {
		alive := 0
		for _, m := range g.status.Members {
			alive += int(flag(m.Alive))
		}
		return []sample{{float64(alive), []string{"alive"}}, {float64(len(g.status.Members) - alive), []string{"gone"}}}
	}},
	{family{"manykv_gossip_packets_total", "Gossip packets sent and received.", []string{"direction"}}, counter, inOut(func(g *metricsSnapshot) (in, out uint64) { return g.transport.PacketsIn, g.transport.PacketsOut })},
	{family{"manykv_gossip_dropped_packets_total", "Gossip packets dropped because of a wrong key or overload.", []string{"reason"}}, counter, func(g *metricsSnapshot) []sample {
		return []sample{{float64(g.transport.ForgedPackets), []string{"forged"}}, {float64(g.transport.DroppedPackets), []string{"too many"}}}
	}},
}

func inOut(of func(*metricsSnapshot) (in, out uint64)) func(*metricsSnapshot) []sample {
	return func(g *metricsSnapshot) []sample {
		in, out := of(g)
		return []sample{{float64(in), []string{"in"}}, {float64(out), []string{"out"}}}
	}
}
