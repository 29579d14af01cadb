package transport

import (
	"maps"
	"slices"
	"time"
)

// PacketCounts counts the packets of the open connections with a node, so the numbers fall when a
// connection ends. On TCP, only packets with data count, and only on Linux.
type PacketCounts struct {
	Sent     int64
	Lost     int64 // the sent packets that were presumed lost; on QUIC also late ones, and signals of congestion (ECN)
	Received int64
}

func (c *PacketCounts) add(other PacketCounts) {
	c.Sent += other.Sent
	c.Lost += other.Lost
	c.Received += other.Received
}

// PacketsWith counts the packets exchanged with a node, whichever side has dialled.
func (t *Transport) PacketsWith(node string) (sum PacketCounts) {
	var sessions []session
	for p := forRequests; p <= forBulk; p++ {
		if conn := t.connTo(p, node); conn != nil {
			sessions = append(sessions, conn.session)
		}
	}
	t.mu.Lock()
	for a := range t.accepted {
		if a.identified.Load() && a.node && a.peer.Name == node {
			sessions = append(sessions, a.session)
		}
	}
	t.mu.Unlock()
	for _, s := range sessions {
		sum.add(s.packets())
	}
	return sum
}

// RoundTripTo returns the shortest round trip of packets on the connection for requests to a node, or 0 if it is
// unknown. It includes no time for handling requests. On TCP it covers about five minutes, and ends at a proxy.
func (t *Transport) RoundTripTo(node string) time.Duration {
	if conn := t.connTo(forRequests, node); conn != nil {
		return conn.session.minRoundTrip()
	}
	return 0
}

func (s quicSession) minRoundTrip() time.Duration { return s.ConnectionStats().MinRTT }

func (s *tcpSession) minRoundTrip() (shortest time.Duration) {
	for _, stream := range s.allStreams() {
		if d := minRoundTrip(stream.raw.Conn); d > 0 && (shortest == 0 || d < shortest) {
			shortest = d
		}
	}
	return shortest
}

func (s *tcpSession) allStreams() []*tcpStream {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Keys(s.streams))
}

func (s quicSession) packets() PacketCounts {
	stats := s.ConnectionStats()
	return PacketCounts{Sent: int64(stats.PacketsSent), Lost: int64(stats.PacketsLost), Received: int64(stats.PacketsReceived)}
}

func (s *tcpSession) packets() (sum PacketCounts) {
	for _, stream := range s.allStreams() {
		sum.add(countSegments(stream.raw.Conn))
	}
	return sum
}
