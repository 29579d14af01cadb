package transport

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/freeport"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/transport/certs"
)

// silentPort opens the TCP port with a node's port number and never sends anything, like a program
// that waits for a request, or a host that hangs.
func silentPort(t *testing.T) (l net.Listener, free func()) {
	t.Helper()
	addrs, err := freeport.Addrs(1) // free for UDP, too
	testkit.Must(t, err)
	l, err = net.Listen("tcp", addrs[0])
	testkit.Must(t, err)
	var mu sync.Mutex
	var conns []net.Conn
	var accepting sync.WaitGroup
	accepting.Go(func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			mu.Lock()
			conns = append(conns, c)
			mu.Unlock()
		}
	})
	free = sync.OnceFunc(func() {
		testkit.Must(t, l.Close())
		accepting.Wait()
		for _, c := range conns {
			_ = c.Close() // the other side may have closed it
		}
	})
	t.Cleanup(free)
	return l, free
}

func onlyAuto(t *testing.T) {
	t.Helper()
	if *carrier != string(CarrierAuto) {
		t.Skip("only with both carriers")
	}
}

// If another program uses a node's TCP port, the node is reached over QUIC at once, and over TCP
// when the port is free.
func TestTakenTCPPort(t *testing.T) {
	t.Parallel()
	onlyAuto(t)
	w := newCluster(t, "a")
	l, free := silentPort(t)
	lines := new(logLines)
	w.node("n1", func(c *Config) { c.Listen, c.Logger = l.Addr().String(), lines.logger() })
	lines.await(t, "TCP port in use by another program", "address already in use")
	var n2 *Transport
	node := 1
	quickly(t, dialWait, func(t *testing.T) time.Duration { // must not wait for the attempt over TCP to end
		node++
		n2 = w.node(fmt.Sprint("n", node))
		began := time.Now()
		_, err := n2.Call(testContext(t), "n1", anyMethod, nil)
		testkit.Must(t, err)
		return time.Since(began)
	})
	if got := n2.CarrierTo("n1"); got != CarrierQUIC {
		t.Errorf("calls travel by %q, want %s", got, CarrierQUIC)
	}

	free()
	lines.await(t, "TCP port available")
	testkit.Await(t, "calls travel by TCP", func() bool {
		_, err := n2.Call(testContext(t), "n1", anyMethod, nil)
		testkit.Must(t, err)
		return n2.CarrierTo("n1") == CarrierTCP
	})
	testkit.Await(t, "the other connection is gone", func() bool { return n2.Stats().Dialled == 1 && n2.Stats().DialledTCP == 1 })
}

func TestTCPAloneNeedsItsPort(t *testing.T) {
	t.Parallel()
	w := newCluster(t, "a")
	l, _ := silentPort(t)
	cfg := w.config("n1", certs.RoleNode)
	cfg.Listen, cfg.Carrier = l.Addr().String(), CarrierTCP
	if n, err := Open(cfg); err == nil || !strings.Contains(err.Error(), "address already in use") {
		t.Errorf("got %v, want that the port is taken", err)
		testkit.Must(t, n.Close())
	}
	cfg.Carrier = "pigeon"
	if _, err := Open(cfg); err == nil || !strings.Contains(err.Error(), `carrier "pigeon", want auto, tcp or quic`) {
		t.Errorf("got %v, want what is allowed", err)
	}
}

// A proxy between a client and the nodes sends each connection to another node, as a Kubernetes
// Service does.
func TestBehindALoadBalancer(t *testing.T) {
	t.Parallel()
	if *carrier == string(CarrierQUIC) {
		t.Skip("it balances TCP")
	}
	w := newCluster(t, "a")
	nodes := []*Transport{w.node("n1"), w.node("n2"), w.node("n3")}
	balancer, err := net.Listen("tcp", "127.0.0.1:0")
	testkit.Must(t, err)
	var all sync.WaitGroup
	var turn atomic.Int32
	all.Go(func() {
		for {
			in, err := balancer.Accept()
			if err != nil {
				return
			}
			out, err := net.Dial("tcp", nodes[int(turn.Add(1))%len(nodes)].Addr().String())
			testkit.Must(t, err)
			for _, c := range [][2]net.Conn{{in, out}, {out, in}} {
				all.Go(func() {
					_, _ = io.Copy(c[0], c[1])
					_ = c[0].(*net.TCPConn).CloseWrite()
				})
			}
		}
	})
	defer all.Wait()
	defer func() { testkit.Must(t, balancer.Close()) }()
	cfg := w.config("c1", certs.RoleClient)
	c, err := Open(cfg)
	testkit.Must(t, err)
	defer func() { testkit.Must(t, c.Close()) }()
	var who []string
	l, err := c.linkAt(forRequests, balancer.Addr().String())
	testkit.Must(t, err)
	conn, err := l.get(testContext(t))
	testkit.Must(t, err)
	conn.widen()
	for range 20 {
		_, peer, err := c.CallAddr(testContext(t), balancer.Addr().String(), anyMethod, fill(100_000))
		testkit.Must(t, err)
		who = append(who, peer.Name)
	}
	slices.Sort(who)
	if who[0] != who[len(who)-1] {
		t.Errorf("answers of one connection came from %q", slices.Compact(who))
	}
}

// A stream that ends with its session never looks complete, even if its user closes it after a
// failed write.
func TestAStreamCutOffHasNoEnd(t *testing.T) {
	for _, ended := range []bool{false, true} {
		s := &tcpSession{t: new(Transport), streams: make(map[*tcpStream]struct{})}
		s.start()
		here, there := net.Pipe()
		var sent bytes.Buffer
		stream := &tcpStream{t: s.t, session: s, raw: &gatherConn{Conn: here}, tls: struct {
			io.Reader
			io.Writer
		}{here, &sent}}
		reading := make(chan struct{})
		go func() {
			defer close(reading)
			_, _ = io.Copy(io.Discard, there)
		}()
		if ended {
			s.cancel(errCut)
		}
		testkit.Must(t, stream.Close())
		if got := sent.Len() > 0; got == ended {
			t.Errorf("the session has ended: %v; the stream has got a proper end: %v", ended, got)
		}
		testkit.Must(t, here.Close())
		<-reading
	}
}

// A stream delivers what was sent in data chunks, up to the chunk that ends it, whatever the input.
func FuzzChunks(f *testing.F) {
	chunk := func(kind chunkKind, body string) []byte {
		return append(binary.BigEndian.AppendUint32(nil, uint32(kind)<<24|uint32(len(body))), body...)
	}
	f.Add(slices.Concat(chunk(chunkData, "hello"), chunk(chunkData, "you"), chunk(chunkEnd, ""), chunk(chunkLeft, "")))
	f.Add(slices.Concat(chunk(chunkData, "hello"), chunk(chunkReset, "\x02")))
	ack := chunk(chunkAck, "")
	f.Add(slices.Concat(ack, chunk(chunkData, "hello"), ack, chunk(chunkEnd, ""), ack))
	f.Add(chunk(chunkClose, "\x00closed"))
	f.Add(chunk(chunkData, ""))
	f.Add([]byte{1, 0xff, 0xff, 0xff, 1})
	f.Fuzz(func(t *testing.T, sent []byte) {
		s := &tcpSession{t: new(Transport), streams: make(map[*tcpStream]struct{})}
		s.start()
		here, there := net.Pipe()
		testkit.Must(t, there.Close())
		stream := &tcpStream{t: s.t, session: s, raw: &gatherConn{Conn: here}, tls: struct {
			io.Reader
			io.Writer
		}{bytes.NewReader(sent), io.Discard}}
		got, err := io.ReadAll(stream)
		stream.leave(0)
		s.t.closers.wait()

		var want []byte
		rest := sent
		for len(rest) >= chunkHeader && (rest[0] == byte(chunkData) || bytes.HasPrefix(rest, ack)) {
			if bytes.HasPrefix(rest, ack) {
				rest = rest[chunkHeader:]
				continue
			}
			length := int(binary.BigEndian.Uint32(rest) & 0xffffff)
			if length == 0 || length > maxChunk {
				break
			}
			body := rest[chunkHeader:]
			want = append(want, body[:min(length, len(body))]...)
			rest = body[min(length, len(body)):]
		}
		if !bytes.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
		ended := len(rest) >= chunkHeader && [chunkHeader]byte(rest) == [chunkHeader]byte{byte(chunkEnd)}
		if reset, ok := errors.AsType[*resetError](err); (err == nil) != ended || ok && reset.code != resetCode(rest[chunkHeader]) {
			t.Errorf("%x ended with %v", rest, err)
		}
	})
}
