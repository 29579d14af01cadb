package transport

import (
	"context"
	"slices"
)

// On TCP, every stream costs both sides a TLS handshake. So a connection begins with one request
// stream, and gets the others only when it is busy. After a fault, all clients reconnect at once,
// and this keeps their handshakes to one for each node.

// busyTraffic is the number of reads and full TLS records written within one trafficTick that makes a
// connection busy. A connection to an overloaded node does not reach it.
const busyTraffic = 100

// requestStreams returns the connection's request streams, which the caller must not change.
func (d *dialledConn) requestStreams() []*requestStream {
	if streams := d.requests.Load(); streams != nil {
		return *streams
	}
	return nil
}

// nextStream selects a stream: the last one again if a request can still share its next write, otherwise the next one.
func (d *dialledConn) nextStream() *requestStream {
	streams := d.requestStreams()
	if last := streams[d.roundRobin.Load()%uint32(len(streams))]; last.out.gathering() {
		return last
	}
	return streams[d.roundRobin.Add(1)%uint32(len(streams))]
}

// addRequestStreams starts to use streams for requests. The welcome of the first one must have been read.
// Only one goroutine at a time may call it.
func (d *dialledConn) addRequestStreams(streams ...stream) {
	all := slices.Clone(d.requestStreams())
	d.live.Add(int32(len(streams)))
	for i, s := range streams {
		c := newRequestStream(d, s, i == 0)
		d.write(c.out, s)
		d.t.goroutines.Go(c.read)
		all = append(all, c)
	}
	d.requests.Store(&all)
}

// widen opens the remaining request streams of a TCP connection. It stops at the first failure, which
// does not harm the connection: for example, a certificate may have expired since it was made.
func (d *dialledConn) widen() {
	ctx, cancel := context.WithTimeout(d.session.Context(), maxDialWait)
	defer cancel()
	for len(d.requestStreams()) < busyRequestStreams && d.alive() {
		opened, err := d.openStream(ctx, streamRequests)
		if err != nil {
			return
		}
		s := opened.(*tcpStream)
		s.tentative.Store(true)
		if d.awaitWelcome(ctx, s, streamRequests) != nil {
			s.reset(resetPlain)
			return
		}
		s.tentative.Store(false)
		d.addRequestStreams(s)
	}
}
