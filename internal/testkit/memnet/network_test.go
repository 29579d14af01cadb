package memnet

import (
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/manykv/manykv/internal/testkit"
)

const latency = 250 * time.Microsecond

const serverAddr = "192.0.2.2:1"

// pair is a client that is connected to a server.
type pair struct {
	*Network
	client, server *Process
	near, far      net.Conn
}

func withPair(t *testing.T, test func(*testing.T, pair)) {
	synctest.Test(t, func(t *testing.T) {
		p := pair{Network: New(Link{latency, 16 << 20})}
		p.client, p.server = p.NewProcess(netip.MustParseAddr("192.0.2.1")), p.NewProcess(netip.MustParseAddr("192.0.2.2"))
		l, err := p.server.Listen(serverAddr)
		testkit.Must(t, err)
		p.near, err = p.client.Dial(t.Context(), "tcp", serverAddr)
		testkit.Must(t, err)
		p.far, err = l.Accept()
		testkit.Must(t, err)
		test(t, p)
	})
}

func TestASlowLinkDelaysItsReaderAndWriter(t *testing.T) {
	withPair(t, func(t *testing.T, p pair) {
		p.SlowDown(p.server.host, Slowdown{Delay: time.Second, Bandwidth: bufferBytes})
		began := time.Now()
		testkit.Must(t, p.near.SetWriteDeadline(began.Add(time.Second)))
		if n, err := p.near.Write(make([]byte, 2*bufferBytes)); n != bufferBytes || !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("wrote %d bytes (%v), want a full buffer and a timeout", n, err)
		}
		_, err := io.CopyN(io.Discard, p.far, bufferBytes)
		if took, want := time.Since(began), 2*time.Second+latency; err != nil || took != want {
			t.Errorf("reading took %v (%v), want %v", took, err, want)
		}
	})
}

func TestAConnectionSurvivesOnlyAShortCut(t *testing.T) {
	for length, want := range map[time.Duration]error{silenceLimit / 2: nil, 2 * silenceLimit: syscall.ETIMEDOUT} {
		withPair(t, func(t *testing.T, p pair) {
			began := time.Now()
			time.AfterFunc(length, p.Cut(p.client.host, p.server.host))
			_, err := p.near.Write([]byte{1})
			testkit.Must(t, err)
			_, err = p.far.Read(make([]byte, 1))
			if took := time.Since(began); !errors.Is(err, want) || took != min(length, silenceLimit) {
				t.Errorf("a cut of %v: got %v after %v, want %v", length, err, took, want)
			}
		})
	}
}

func TestAKilledProcessHangsUpAndRefuses(t *testing.T) {
	withPair(t, func(t *testing.T, p pair) {
		_, err := p.far.Write([]byte("last"))
		testkit.Must(t, err)
		p.server.Kill()
		if got, err := io.ReadAll(p.near); string(got) != "last" || err != nil {
			t.Errorf("read %q (%v), want what was sent before the kill", got, err)
		}
		if _, err := p.client.Dial(t.Context(), "tcp", serverAddr); !errors.Is(err, syscall.ECONNREFUSED) {
			t.Errorf("got %v, want a refusal", err)
		}
	})
}

func TestACutLosesPackets(t *testing.T) {
	withPair(t, func(t *testing.T, p pair) {
		from, err := p.client.ListenPacket("192.0.2.1:1")
		testkit.Must(t, err)
		to, err := p.server.ListenPacket(serverAddr)
		testkit.Must(t, err)
		heal := p.Cut(p.client.host, p.server.host)
		_, err = from.WriteTo([]byte{1}, to.LocalAddr())
		testkit.Must(t, err)
		time.Sleep(time.Second)
		heal()
		_, err = from.WriteTo([]byte{2}, to.LocalAddr())
		testkit.Must(t, err)
		got := make([]byte, 1)
		if _, _, err := to.ReadFrom(got); err != nil || got[0] != 2 {
			t.Errorf("got packet %d (%v), want 2", got[0], err)
		}
	})
}
