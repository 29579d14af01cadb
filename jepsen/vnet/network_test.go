//go:build linux

package vnet

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/manykv/manykv/internal/testkit"
)

// TestMain runs the tests in a network namespace of their own.
func TestMain(m *testing.M) {
	if possible() != nil {
		os.Exit(m.Run()) // what needs a network skips
	}
	child, code, err := Reexec()
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
	}
	if !child {
		os.Exit(code)
	}
	goleak.VerifyTestMain(m)
}

func openNetwork(t testing.TB) *Network {
	t.Helper()
	if err := possible(); err != nil {
		t.Skip(err)
	}
	n, err := Open(Config{Here: "here", Nodes: []string{"a", "b"}, Seed: 1})
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, n.Close()) })
	return n
}

// echo answers UDP datagrams in a node's network, until the test ends, and counts them.
func echo(t testing.TB, n *Network, node string) (addr *net.UDPAddr, heard *atomic.Int64) {
	t.Helper()
	heard = new(atomic.Int64)
	var c *net.UDPConn
	testkit.Must(t, n.Do(node, func() (err error) {
		c, err = net.ListenUDP("udp4", &net.UDPAddr{IP: n.Addr(node).AsSlice(), Port: 7})
		return err
	}))
	done := make(chan struct{})
	go func() {
		defer close(done)
		b := make([]byte, 2048)
		for {
			size, from, err := c.ReadFrom(b)
			if err != nil {
				return
			}
			heard.Add(1)
			_, _ = c.WriteTo(b[:size], from)
		}
	}()
	t.Cleanup(func() {
		testkit.Must(t, c.Close())
		<-done
	})
	return c.LocalAddr().(*net.UDPAddr), heard
}

func dial(t testing.TB, addr *net.UDPAddr) *net.UDPConn {
	t.Helper()
	c, err := net.DialUDP("udp4", nil, addr)
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, c.Close()) })
	return c
}

// answers sends datagrams one by one and counts those that come back within a time.
func answers(t testing.TB, c *net.UDPConn, times int, within time.Duration) (n int) {
	t.Helper()
	b := make([]byte, 2048)
	for range times {
		_, err := c.Write([]byte("ping"))
		testkit.Must(t, err)
		testkit.Must(t, c.SetReadDeadline(time.Now().Add(within)))
		if _, err := c.Read(b); err == nil {
			n++
		}
	}
	return n
}

// abort resets a connection. After Close, the kernel may retransmit its end into the next test's network.
func abort(t testing.TB, c net.Conn) {
	t.Helper()
	testkit.Must(t, errors.Join(c.(*net.TCPConn).SetLinger(0), c.Close()))
}

const soon, never = time.Minute, 100 * time.Millisecond

func TestUDPAndTCP(t *testing.T) {
	n := openNetwork(t)
	addr, _ := echo(t, n, "a")
	if got := answers(t, dial(t, addr), 10, soon); got != 10 {
		t.Errorf("%d answers of 10", got)
	}
	var l net.Listener
	testkit.Must(t, n.Do("b", func() (err error) {
		l, err = net.Listen("tcp4", net.JoinHostPort(n.Addr("b").String(), "8"))
		return err
	}))
	echoed := make(chan struct{})
	go func() {
		defer close(echoed)
		c, err := l.Accept()
		if err == nil {
			_, _ = io.Copy(c, c)
			_ = c.Close()
		}
	}()
	c, err := net.DialTimeout("tcp4", l.Addr().String(), soon)
	testkit.Must(t, err)
	sent := bytes.Repeat([]byte("0123456789abcdef"), 64<<10)
	go func() { _, _ = c.Write(sent) }()
	got := make([]byte, len(sent))
	testkit.Must(t, c.SetReadDeadline(time.Now().Add(soon)))
	if _, err := io.ReadFull(c, got); err != nil || !bytes.Equal(got, sent) {
		t.Errorf("1 MiB over TCP: %v", err)
	}
	abort(t, c)
	<-echoed
	testkit.Must(t, l.Close())
}

// awaitCut waits until a link has dropped so many packets: one that is still on its way would pass after Heal.
func awaitCut(t *testing.T, n *Network, from, to string, packets uint64) {
	t.Helper()
	testkit.Eventually(t, func() string {
		if stats := n.Stats(from, to); stats.Cut < packets {
			return fmt.Sprintf("from %s to %s: counted %+v, want %d cut", from, to, stats, packets)
		}
		return ""
	})
}

func TestCutIsOfOneDirection(t *testing.T) {
	n := openNetwork(t)
	addr, heard := echo(t, n, "a")
	c := dial(t, addr)
	n.Set("a", "here", Link{Cut: true})
	if got := answers(t, c, 2, never); got != 0 {
		t.Errorf("the way back is cut: %d answers, want none", got)
	}
	awaitCut(t, n, "a", "here", 2)
	n.Heal()
	n.Set("here", "a", Link{Cut: true})
	if got := answers(t, c, 2, never); got != 0 || heard.Load() != 2 {
		t.Errorf("the way there is cut: %d answers, %d heard; want 0 and 2", got, heard.Load())
	}
	awaitCut(t, n, "here", "a", 2)
	n.Heal()
	if got := answers(t, c, 3, soon); got != 3 {
		t.Errorf("healed: %d answers of 3", got)
	}
	if s := n.Stats("here", "a"); s.Cut != 2 || s.Delivered < 5 {
		t.Errorf("counted %+v", s)
	}
}

// Connections over a refused link end, and new ones are refused.
func TestRefused(t *testing.T) {
	n := openNetwork(t)
	var l net.Listener
	testkit.Must(t, n.Do("a", func() (err error) {
		l, err = net.Listen("tcp4", n.Addr("a").String()+":0")
		return err
	}))
	defer func() { testkit.Must(t, l.Close()) }()
	open, err := net.Dial("tcp4", l.Addr().String())
	testkit.Must(t, err)
	defer func() { testkit.Must(t, open.Close()) }()
	accepted, err := l.Accept() // or the last packet of the handshake may be refused
	testkit.Must(t, err)
	defer func() { testkit.Must(t, accepted.Close()) }()
	n.Set("here", "a", Link{Refused: true})
	if _, err := open.Write([]byte("ping")); err != nil {
		t.Fatal(err)
	}
	testkit.Must(t, open.SetReadDeadline(time.Now().Add(soon)))
	if _, err := open.Read(make([]byte, 1)); !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("an open connection: got %v, want a reset", err)
	}
	if c, err := net.DialTimeout("tcp4", l.Addr().String(), soon); !errors.Is(err, syscall.ECONNREFUSED) {
		t.Errorf("a new connection: got %v, %v, want it refused", c, err)
	}
	n.Heal()
	again, err := net.DialTimeout("tcp4", l.Addr().String(), soon)
	testkit.Must(t, err)
	abort(t, again)
}

func TestLatency(t *testing.T) {
	n := openNetwork(t)
	addr, _ := echo(t, n, "a")
	c := dial(t, addr)
	const each = 20 * time.Millisecond
	n.Set("here", "a", Link{Latency: each})
	n.Set("a", "here", Link{Latency: each, Jitter: each})
	began := time.Now()
	const times = 5
	if got := answers(t, c, times, soon); got != times {
		t.Errorf("%d answers of %d", got, times)
	}
	if took := time.Since(began); took < times*2*each {
		t.Errorf("%d answers in %v, want %v at least", times, took, times*2*each)
	}
}

func TestLinksOfAnEndShareItsBandwidth(t *testing.T) {
	ends := []*end{{at: 0}, {at: 1}, {at: 2}}
	n := &Network{ends: ends, byName: map[string]*end{"a": ends[0], "b": ends[1], "c": ends[2]}}
	n.connect(1)
	n.SetEnd("a", Link{BytesPerSecond: 8000})
	now := time.Now()
	for _, c := range []struct{ from, to, ms int64 }{{0, 1, 125}, {0, 2, 250}, {1, 0, 125}, {2, 0, 250}, {1, 2, 0}} {
		l := n.links[c.from][c.to]
		if got := l.pass(l.now.Load(), 1000, now)[0].at.Sub(now); got.Milliseconds() != c.ms {
			t.Errorf("a packet from %d to %d takes %v, want %d ms", c.from, c.to, got, c.ms)
		}
	}
}

// What is decided of packets, without any.
func TestChances(t *testing.T) {
	const packets = 20_000
	near := func(got uint64, share float64) bool {
		want := share * packets
		return float64(got) > 0.9*want && float64(got) < 1.1*want
	}
	n := &Network{ends: []*end{{at: 0}, {at: 1}}}
	n.connect(7)
	l := n.links[0][1]
	now := time.Now()
	copies := 0
	for range packets {
		copies += len(l.pass(&Link{Loss: 0.1, Duplicate: 0.2, Reorder: 0.3, Corrupt: 0.4}, 100, now))
	}
	s := l.stats()
	if !near(s.Lost, 0.1) || !near(s.Duplicated, 0.9*0.2) || !near(s.Reordered, 0.9*0.3) || !near(s.Corrupted, 0.9*0.4) {
		t.Errorf("of %d packets: %+v", packets, s)
	}
	if want := packets - int(s.Lost) + int(s.Duplicated); copies != want {
		t.Errorf("%d copies, want %d", copies, want)
	}
}

// A slow link passes what it may, and loses what would wait too long.
func TestRate(t *testing.T) {
	n := &Network{ends: []*end{{at: 0}, {at: 1}}}
	n.connect(7)
	l := n.links[0][1]
	now := time.Now()
	s := &Link{BytesPerSecond: 100_000}
	var last time.Time
	for i := range 200 { // at once: 200 kB, of which 50 kB may wait
		for _, p := range l.pass(s, 1000, now) {
			if want := now.Add(time.Duration(i+1) * 10 * time.Millisecond); p.at.Sub(want).Abs() > time.Millisecond {
				t.Fatalf("packet %d leaves after %v, want %v", i, p.at.Sub(now), want.Sub(now))
			}
			last = p.at
		}
	}
	if wait := last.Sub(now); wait < longestQueue || wait > longestQueue+20*time.Millisecond || l.stats().Overflowed < 145 {
		t.Errorf("the last leaves after %v, %d are lost", wait, l.stats().Overflowed)
	}
}

// Packets that are late come in the order of their times, and those that come too
// late to be counted are gone with the network.
func TestLatePackets(t *testing.T) {
	n := openNetwork(t)
	addr, heard := echo(t, n, "a")
	c := dial(t, addr)
	n.Set("here", "a", Link{Latency: 30 * time.Millisecond})
	_, err := c.Write([]byte("late"))
	testkit.Must(t, err)
	n.Heal()
	if got := answers(t, c, 1, soon); got != 1 {
		t.Error("no answer beside a late packet")
	}
	testkit.Must(t, c.SetReadDeadline(time.Now().Add(soon)))
	if _, err := c.Read(make([]byte, 10)); err != nil || heard.Load() != 2 {
		t.Errorf("the late packet: %v, %d heard", err, heard.Load())
	}
	n.Set("here", "a", Link{Latency: time.Hour})
	_, err = c.Write([]byte("never"))
	testkit.Must(t, err)
}

// A corrupted packet is not heard: its checksum is wrong.
func TestCorrupt(t *testing.T) {
	n := openNetwork(t)
	addr, heard := echo(t, n, "a")
	c := dial(t, addr)
	n.Set("here", "a", Link{Corrupt: 1})
	if got := answers(t, c, 3, never); got != 0 || heard.Load() != 0 {
		t.Errorf("%d answers, %d heard, want none", got, heard.Load())
	}
}

func TestConfigIsChecked(t *testing.T) {
	if err := possible(); err != nil {
		t.Skip(err)
	}
	for _, cfg := range []Config{{}, {Here: "a", Nodes: []string{"a"}}, {Here: "a", Nodes: []string{""}}, {Here: "a", Nodes: make([]string, maxNodes+1)}} {
		if n, err := Open(cfg); err == nil {
			t.Errorf("%+v was accepted", cfg)
			testkit.Must(t, n.Close())
		}
	}
	n := openNetwork(t)
	if err := n.Do("nobody", func() error { return nil }); err == nil {
		t.Error("nobody did something")
	}
}

func FuzzEndOf(f *testing.F) {
	f.Add([]byte{0x45, 16: 10, 17: 77, 18: 0, 19: 2})
	f.Add([]byte{0x60})
	f.Add([]byte{0x45, 9: byte(TCP), 16: 10, 17: 77, 18: 0, 19: 2, 32: 5 << 4, 33: flagSYN, 39: 0})
	f.Fuzz(func(t *testing.T, packet []byte) {
		at := endOf(packet, 3)
		if at < -1 || at > 2 {
			t.Errorf("end %d of 3", at)
		}
		if at < 0 {
			return
		}
		if reset := resetOf(packet); reset != nil && resetOf(reset) != nil {
			t.Errorf("a reset is answered: %x", reset)
		}
	})
}

func BenchmarkRoute(b *testing.B) {
	n := openNetwork(b)
	addr, _ := echo(b, n, "a")
	c := dial(b, addr)
	packet := make([]byte, 1200)
	for b.Loop() {
		_, err := c.Write(packet)
		testkit.Must(b, err)
		_, err = c.Read(packet)
		testkit.Must(b, err)
	}
}

// Stats returns the packet counts of the link from one endpoint to another; both must exist.
func (n *Network) Stats(from, to string) LinkStats {
	return n.links[n.byName[from].at][n.byName[to].at].stats()
}
