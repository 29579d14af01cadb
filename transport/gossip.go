package transport

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"errors"
	"fmt"
	"net"
	"slices"
	"time"
)

const (
	// gossipPrefix distinguishes our datagrams from QUIC packets on the same socket, in which one
	// of the two top bits is set. memberlist's own first bytes reach 0xF4, so its packets need a
	// prefix.
	gossipPrefix = 0x01
	gossipMAC    = 16 // bytes of HMAC-SHA256: forging them takes 2^128 tries
	gossipHeader = 1 + gossipMAC
	// maxPacketBytes is the maximum size of a whole datagram: quic-go silently truncates longer
	// ones. Only those up to quicPacketBytes pass every path, but older versions send larger ones.
	maxPacketBytes = 1452
	// packetQueue and streamQueue have room for a burst: from every node of a large cluster at
	// once.
	packetQueue = 256
	streamQueue = 16
	// lookupWait limits the DNS query for a packet, which is outdated if the query takes longer.
	lookupWait = time.Second
)

var errNoGossip = errors.New("gossip is disabled: no gossip key configured")

// Packet is a gossip datagram from a sender that has our gossip key.
type Packet struct {
	Data []byte
	From net.Addr
	At   time.Time
}

// Packets returns the channel of gossip datagrams. Datagrams that arrive while it is full are
// dropped. Close closes it; without a gossip key it is nil.
func (t *Transport) Packets() <-chan Packet { return t.packets }

// Streams returns the channel of gossip streams that other nodes opened. Streams that arrive while
// it is full are reset. Close closes it; without a gossip key it is nil.
func (t *Transport) Streams() <-chan net.Conn { return t.streams }

// UseGossipKeys replaces Config.GossipKey. Packets are sent with the first key, and accepted with
// any of them.
func (t *Transport) UseGossipKeys(keys [][]byte) { t.gossipKeys.Store(&keys) }

// WritePacket sends a gossip datagram, which may be lost.
func (t *Transport) WritePacket(b []byte, addr string) error {
	if t.cfg.GossipKey == nil {
		return fmt.Errorf("transport: packet to %s: %w", addr, errNoGossip)
	}
	if len(b) > maxPacketBytes-gossipHeader {
		return fmt.Errorf("transport: packet to %s: %d bytes, want at most %d", addr, len(b), maxPacketBytes-gossipHeader)
	}
	ctx, cancel := context.WithTimeout(t.ctx, lookupWait)
	defer cancel()
	to, err := t.lookup(ctx, addr)
	if err != nil {
		return fmt.Errorf("transport: packet to %s: %w", addr, err)
	}
	if t.cfg.DropsPacket != nil && t.cfg.DropsPacket(to.String()) {
		return nil
	}
	if _, err := t.socket.Load().quic.WriteTo(sealPacket((*t.gossipKeys.Load())[0], b), to); err != nil {
		return fmt.Errorf("transport: packet to %s: %w", addr, err)
	}
	t.stats.packetsOut.Add(1)
	return nil
}

// sealPacket builds a datagram: prefix, MAC, payload. memberlist must only see authenticated
// packets: version 0.6.0 parses them before it checks its own encryption, and crafted ones make it
// panic or allocate much memory.
func sealPacket(key, payload []byte) []byte {
	datagram := make([]byte, 1, gossipHeader+len(payload))
	datagram[0] = gossipPrefix
	datagram = append(datagram, packetMAC(key, payload)...)
	return append(datagram, payload...)
}

// openPacket returns the payload of a datagram that was sealed with one of the keys. The payload
// shares the datagram's memory.
func openPacket(keys [][]byte, datagram []byte) ([]byte, bool) {
	if len(datagram) < gossipHeader || datagram[0] != gossipPrefix {
		return nil, false
	}
	payload := datagram[gossipHeader:]
	return payload, slices.ContainsFunc(keys, func(key []byte) bool {
		return hmac.Equal(datagram[1:gossipHeader], packetMAC(key, payload))
	})
}

func packetMAC(key, payload []byte) []byte {
	mac := hmac.New(sha256.New, key)
	mac.Write(payload)
	return mac.Sum(nil)[:gossipMAC]
}

// readPackets delivers gossip datagrams until the socket ends.
func (t *Transport) readPackets(s *socket) {
	buf := make([]byte, maxPacketBytes)
	for {
		n, from, err := s.quic.ReadNonQUICPacket(t.ctx, buf)
		if err != nil {
			return
		}
		if t.cfg.GossipKey == nil {
			continue
		}
		payload, ok := openPacket(*t.gossipKeys.Load(), buf[:n])
		if !ok {
			t.stats.forged.Add(1)
			continue
		}
		t.stats.packetsIn.Add(1)
		select {
		case t.packets <- Packet{Data: append([]byte(nil), payload...), From: from, At: time.Now()}:
		default:
			t.stats.droppedPackets.Add(1)
		}
	}
}

// DialStream opens a gossip stream to the node of our cluster at addr.
func (t *Transport) DialStream(ctx context.Context, addr string) (net.Conn, error) {
	if t.cfg.GossipKey == nil {
		return nil, notSent("stream to "+addr, errNoGossip)
	}
	if !t.cfg.Accept {
		return nil, notSent("stream to "+addr, errors.New("only nodes that accept connections gossip"))
	}
	l, err := t.linkAt(forControl, addr)
	if err != nil {
		return nil, notSent("stream to "+addr, err)
	}
	conn, err := l.get(ctx)
	if err != nil {
		return nil, notSent("stream to "+addr, err)
	}
	s, err := conn.openStream(ctx, streamGossip)
	if err != nil {
		return nil, notSent("stream to "+addr, err)
	}
	return &streamConn{stream: s, session: conn.session}, nil
}

// offerGossip sends a stream to the channel that Streams returns, or resets it.
func (a *acceptedConn) offerGossip(s stream) {
	select {
	case a.t.streams <- &streamConn{stream: s, session: a.session}: // without gossip the channel is nil, so the default is taken
	default:
		a.t.stats.droppedStreams.Add(1)
		s.reset(resetPlain)
	}
}
