package transport

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"time"

	"github.com/quic-go/quic-go"

	"github.com/manykv/manykv/internal/memory"
	"github.com/manykv/manykv/internal/testhook/simhost"
	"github.com/manykv/manykv/transport/certs"
)

// Queue is one of the two queues of one-way messages to a node. Each keeps its order, and neither
// waits for the other.
type Queue uint8

// The queues.
const (
	QueueControl Queue = iota // small and urgent: heartbeats, votes
	QueueData                 // entries
	queueCount
)

// Values of Config.BulkRate.
const (
	// DefaultBulkRate uses half of a gigabit network, and leaves time for the journal on a disk that
	// writes 200 MB/s.
	DefaultBulkRate = 64 << 20
	// MinBulkRate lets 300 streams each write a piece before their readers give up; see bulkWait.
	MinBulkRate = 1 << 20
)

const (
	defaultMaxMessage = 72 << 20  // the largest answer of a node, 64 MiB, and its framing
	defaultInflight   = 256 << 20 // three of the largest requests, or a thousand of 256 KiB
	gossipKeyBytes    = 32

	// maxClientRequests limits the concurrent requests of one client: enough to keep a node busy, too few
	// to fill its memory.
	maxClientRequests = 256
	// maxNodeRequests is higher because a node forwards requests of many clients.
	maxNodeRequests = 4096
	// maxHandshakes is how many QUIC handshakes may begin per second without a check. Beyond it,
	// callers must first prove their address (a QUIC Retry, one more round trip), so that forged
	// addresses don't cost us signatures.
	maxHandshakes = 128

	// dialWait limits an attempt that gets no response: a handshake takes two round trips, and its
	// first retransmission comes after 200 ms.
	dialWait = time.Second
	// maxDialWait limits an attempt to reach a peer whose host responds, but whose process does
	// not do so in time, and an attempt of a process that lags itself. Otherwise both sides would
	// spend their time on abandoned handshakes if a host is overloaded.
	maxDialWait = 8 * time.Second
	// firstBackoff and lastBackoff limit the pause between attempts while a connection is wanted: a
	// restarted peer is found within a quarter of a second, and a dead one costs four small packets
	// a second.
	firstBackoff = 25 * time.Millisecond
	lastBackoff  = 250 * time.Millisecond
	// linkKept is how long a link without a connection is kept, with its back-off.
	linkKept = time.Minute
	// keepAlive and idleWait make a connection to a silent peer end 2.5 to 3 s after its last
	// packet. Only the side that dialled sends keep-alives, which halves the packets.
	keepAlive = 500 * time.Millisecond
	idleWait  = 2500 * time.Millisecond
	// proveWait is how long a TCP connection may take for its handshake, and a stream for its hello,
	// even on an overloaded host.
	proveWait = 10 * time.Second
	// closeWait is how long Close waits for running handlers and their answers before it cuts them
	// off.
	closeWait = 500 * time.Millisecond

	// maxIncomingStreams leaves room for gossip streams besides the long-lived ones.
	maxIncomingStreams = 256
	// busyRequestStreams is the number of request streams of a busy connection. With several, a lost packet
	// delays only the requests on one of them.
	busyRequestStreams = 4
	// maxRequestStreams is how many request streams we accept, in case a later version opens more.
	maxRequestStreams = 16
)

// QUIC's flow-control windows, which limit the received data that nobody has read. A stream can carry 4 MiB per round trip.
const (
	firstStreamWindow = 1 << 20
	maxStreamWindow   = 4 << 20
	firstConnWindow   = 4 << 20 // only for the side that dials, which receives no Raft entries
	// maxConnWindow lets Raft's entries pass while all request streams of their connection are stalled. It has
	// room to spare, because quic-go renews a window only after a quarter of it has been read.
	maxConnWindow = busyRequestStreams * maxStreamWindow * 3 / 2
)

// Config configures a Transport. Optional fields that are zero have their defaults.
type Config struct {
	// Listen is the address of the UDP port, such as "127.0.0.1:7400", and of the TCP port with the
	// same number. Default: ":0".
	Listen string

	// Carrier is the protocol of connections to others; "" is CarrierAuto.
	Carrier Carrier

	// Dial, if set, opens all connections to others, and resolves their host names. It implies
	// CarrierTCP. Gossip packets don't use it.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
	// DropsPacket, if set, reports whether a gossip packet to an address is to be lost. It injects faults.
	DropsPacket func(address string) bool
	// Simulated has the ports of a simulated node; nil in production.
	Simulated simhost.Network

	// PEM files. The certificate determines our identity: cluster, role and name. Changed files are
	// used for new connections within a minute. An expired certificate is an error unless Accept is
	// set; see Usable.
	CAFile, CertFile, KeyFile string
	// Certificates, if set, is called instead of reading these files.
	Certificates func() (ca, cert, key []byte, err error)

	// Cluster is the ID of our cluster, or 0 if it is not known yet; see SetCluster.
	Cluster uint64
	// Stranger, if set, is called when a node of another cluster connects, or any node while ours is not known.
	// cluster is 0 if the node has named none. Stranger must not block.
	Stranger func(node, addr string, cluster uint64)

	// Accept allows incoming connections. It requires a node's certificate. If false, the transport
	// only dials.
	Accept bool

	// Fatal, if set, is called when the UDP socket has failed and could not be reopened for 10 s.
	// The transport keeps trying to reopen it until Close, for which Fatal must not wait.
	Fatal func(error)

	// Handle answers a request, in its own goroutine. ctx ends with the connection, when the caller
	// gives up, and at the caller's deadline. req belongs to the handler, unless it Borrows it; the answer must not
	// change after Handle has returned it. If nil, requests are denied. Method 255 is reserved.
	Handle func(ctx context.Context, from certs.Identity, method byte, req []byte) ([]byte, error)

	// Quick, if set, reports whether Handle answers a node's request for a method without waiting for anything. Handle
	// then runs in the goroutine that reads the stream, which saves waking another. Its context has no deadline.
	Quick func(method byte) bool

	// Borrows, if set, reports whether nothing refers to a request once Handle has returned, not even the answer. The
	// transport then reuses its buffer. head is the beginning of the request, and may be empty.
	Borrows func(method byte, head []byte) bool

	// LongPoll, if set, reports whether requests for a method mostly wait. They have their own limit on
	// each connection, and their own budget, a quarter the size of InflightBytes.
	LongPoll func(method byte) bool

	// Release, if set, is called when an answer of Handle is no longer needed, so that Handle can
	// reuse the buffer. It is called with a lock held and must not call the transport. It is not
	// called for every answer.
	Release func(method byte, answer []byte)

	// Receive handles one-way messages from nodes. It is called in the goroutine that reads the
	// stream, in order per queue, and must not block. It owns msg. If nil, messages are dropped.
	Receive func(from certs.Identity, msg []byte)

	// Resolve returns the current address of a node. Required for Call, Send and DialBulk.
	Resolve func(node string) (addr string, ok bool)

	// Lost, if set, is called when a connection for requests to a node has ended. It runs in its own
	// goroutine, for which Close waits.
	Lost func(node string)

	// OtherAddrs, if set, returns more addresses at which to try a node.
	OtherAddrs func(node string) []string

	// Bulk handles a bulk stream that another node opened, in its own goroutine. It may use conn
	// until it returns; data written by then still arrives. Close makes conn fail and waits for
	// Bulk. If nil, bulk streams are refused.
	Bulk func(from certs.Identity, conn net.Conn)
	// BulkRate limits the bytes per second that all bulk streams together write. Default: DefaultBulkRate.
	BulkRate int64

	GossipKey []byte // 32 bytes; nil: no gossip

	// ResetKey, if it is the same as before a restart, lets the new process end a peer's old QUIC connection
	// as soon as the peer sends a packet of more than 42 bytes (a stateless reset). Keep-alives are smaller, so
	// calls that wait on a quiet connection end only with the idle timeout, after about 3 s. Zero: random.
	ResetKey [32]byte

	MaxMessageBytes int   // largest message sent or accepted; default 72 MiB
	InflightBytes   int64 // budget for requests in progress and unsent answers, all connections; default 256 MiB
	// NodeMemory is the memory of the whole node, from which its limit of clients follows. 0: unknown.
	NodeMemory int64
	// Answers, if set, counts unsent answers instead of InflightBytes. A handler can then reserve memory for a large
	// answer there, and refuse to build it while too many wait.
	Answers *memory.Budget

	// ConnectWait is how long the first request to a peer waits for a connection before it fails with
	// ErrNotSent, so that its caller can try another node. After a connection has ended or an
	// attempt has failed, requests fail at once until another attempt succeeds. Default: requests wait
	// until their context ends.
	ConnectWait time.Duration

	Logger *slog.Logger // nil: no logging
}

// withDefaults returns the configuration with every optional field set, or an error if it is invalid.
func (c Config) withDefaults() (Config, error) {
	c.Listen = cmp.Or(c.Listen, ":0")
	c.MaxMessageBytes = cmp.Or(c.MaxMessageBytes, defaultMaxMessage)
	c.InflightBytes = cmp.Or(c.InflightBytes, defaultInflight)
	c.BulkRate = cmp.Or(c.BulkRate, DefaultBulkRate)
	carrier, err := ParseCarrier(string(c.Carrier))
	if err != nil {
		return c, err
	}
	if c.Dial != nil {
		if carrier == CarrierQUIC {
			return c, fmt.Errorf("carrier %s cannot use Dial, want %s or %s", carrier, CarrierAuto, CarrierTCP)
		}
		carrier = CarrierTCP // a fallback to QUIC would bypass Dial
	}
	c.Carrier = carrier
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	if c.MaxMessageBytes < 0 || int64(c.MaxMessageBytes) > maxMessageLimit {
		return c, fmt.Errorf("MaxMessageBytes %d, want 1 to %d", c.MaxMessageBytes, int64(maxMessageLimit))
	}
	if c.InflightBytes < 0 {
		return c, fmt.Errorf("InflightBytes %d, want at least 1", c.InflightBytes)
	}
	if c.BulkRate < MinBulkRate {
		return c, fmt.Errorf("BulkRate %d, want at least %d", c.BulkRate, MinBulkRate)
	}
	if c.ConnectWait < 0 {
		return c, fmt.Errorf("ConnectWait %s, want at least 0", c.ConnectWait)
	}
	if c.GossipKey != nil && len(c.GossipKey) != gossipKeyBytes {
		return c, fmt.Errorf("GossipKey has %d bytes, want %d", len(c.GossipKey), gossipKeyBytes)
	}
	if c.Certificates == nil && (c.CAFile == "" || c.CertFile == "" || c.KeyFile == "") {
		return c, errors.New("CAFile, CertFile and KeyFile are required")
	}
	if c.ResetKey == ([32]byte{}) {
		rand.Read(c.ResetKey[:]) // never fails: it crashes the program instead
	}
	return c, nil
}

// quicPacketBytes is the size of QUIC packets: the minimum that every path must carry (RFC 9000,
// section 14). quic-go can discover a larger size, but never lowers it. If the path's MTU then
// shrinks, full packets are lost, while small ones keep the connection alive.
const quicPacketBytes = 1200

func quicConfig() *quic.Config {
	return &quic.Config{
		InitialPacketSize:              quicPacketBytes,
		DisablePathMTUDiscovery:        true,
		HandshakeIdleTimeout:           dialWait,
		MaxIdleTimeout:                 idleWait,
		InitialStreamReceiveWindow:     firstStreamWindow,
		MaxStreamReceiveWindow:         maxStreamWindow,
		InitialConnectionReceiveWindow: firstConnWindow,
		MaxConnectionReceiveWindow:     maxConnWindow,
		MaxIncomingStreams:             -1,
		MaxIncomingUniStreams:          -1,
	}
}

func dialConfig() *quic.Config {
	c := quicConfig()
	c.KeepAlivePeriod = keepAlive
	return c
}

// acceptConfig starts with the largest connection window, because a window grows only while its data is read.
// Clients get it too, since the caller is not known yet. That allocates nothing, and the windows of a client's
// streams still limit it: to 4 MiB at first, and to 16 MiB if the node has been reading at full speed.
func acceptConfig() *quic.Config {
	c := quicConfig()
	c.InitialConnectionReceiveWindow = maxConnWindow
	c.MaxIncomingStreams = maxIncomingStreams
	return c
}
