package gossip

import (
	"bytes"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/go-msgpack/v2/codec"
	"github.com/hashicorp/memberlist"
)

// memberlist's Shutdown neither ends nor awaits a probe. If its target is silent, the probe's goroutine
// outlives the node by up to 8 s, and waiting that long would delay every stop during an outage. Only an
// acknowledgement ends it sooner. So the network notes the numbers of the pings that it sends, and
// acknowledges the latest ones itself when it shuts down. No other node sees that.

// maxOpenPings is far more than a node sends within 8 s, including the pings on behalf of other nodes.
const maxOpenPings = 128

// numbered has the field that pings and acknowledgements share. memberlist numbers its pings from 1.
type numbered struct{ SeqNo uint32 }

// pings remembers the latest ping.
type pings struct {
	mu     sync.Mutex // guards all fields
	last   uint32     // the highest number; 0 before the first ping
	label  string     // the label of the packets
	closed bool       // no more packets may be sent
}

// note records the ping in a packet, if it has one. It returns false if the packet must not be sent.
func (p *pings) note(packet []byte, keys [][]byte) bool {
	message, label := decrypt(packet, keys)
	var ping numbered
	isPing := contains(message, func(m []byte) bool {
		return m[0] == pingMessage && codec.NewDecoderBytes(m[1:], new(codec.MsgpackHandle)).Decode(&ping) == nil
	})
	p.mu.Lock()
	defer p.mu.Unlock()
	if isPing && !p.closed {
		p.last = max(p.last, ping.SeqNo)
		p.label = label
	}
	return !p.closed
}

// close stops all sending, and returns an acknowledgement for each ping that may be open.
func (p *pings) close(key []byte) (acks []*memberlist.Packet, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.closed = true
	for ; p.last > 0 && len(acks) < maxOpenPings; p.last-- {
		message := bytes.NewBuffer([]byte{ackMessage})
		if err := codec.NewEncoder(message, new(codec.MsgpackHandle)).Encode(numbered{p.last}); err != nil {
			return nil, err
		}
		packet, err := encrypt(message.Bytes(), key, p.label)
		if err != nil {
			return nil, err
		}
		acks = append(acks, &memberlist.Packet{Buf: packet, From: new(net.UDPAddr), Timestamp: time.Now()})
	}
	p.last = 0
	return acks, nil
}
