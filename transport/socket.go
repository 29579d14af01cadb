package transport

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"sync"
	"time"

	"github.com/quic-go/quic-go"

	"github.com/manykv/manykv/internal/wait"
)

// reopenEvery is the time between attempts to reopen the socket.
const reopenEvery = 100 * time.Millisecond

// maxReopenTime is how long that may fail before Config.Fatal is called. Tests use a shorter time.
var maxReopenTime = 10 * time.Second

// smallBuffer is the receive buffer size below which a node logs a warning. quic-go asks for 7 MiB;
// by default Linux grants 416 KiB, and drops packets whenever a busy node does not read for a
// moment.
const smallBuffer = 3 << 20

// socket is a UDP socket with its QUIC transport. A lasting error of the socket ends both, and a
// new one is opened.
type socket struct {
	udp      net.PacketConn
	quic     *quic.Transport
	listener *quic.Listener // nil unless we accept

	once   sync.Once
	closed error
}

func (s *socket) close() error {
	s.once.Do(func() {
		s.closed = s.quic.Close()
		if err := s.udp.Close(); !errors.Is(err, net.ErrClosed) { // it is closed already if it has failed
			s.closed = errors.Join(s.closed, err)
		}
	})
	return s.closed
}

// openSocket opens a UDP socket and, if Accept is set, accepts connections on it.
func (t *Transport) openSocket(addr string) (*socket, error) {
	// quic-go asks for 7 MiB of socket buffers and prints a warning if the kernel grants less.
	// Here, warnSmallBuffer does that. This variable is the only way to turn off the warning, and is
	// read once per socket.
	if err := os.Setenv("QUIC_GO_DISABLE_RECEIVE_BUFFER_WARNING", "true"); err != nil {
		return nil, err
	}
	udp, err := t.listenUDP(addr)
	if err != nil {
		return nil, err
	}
	s := &socket{udp: udp}
	resetKey := quic.StatelessResetKey(t.cfg.ResetKey)
	handshakes := &meter{limit: maxHandshakes}
	s.quic = &quic.Transport{
		Conn:                s.udp,
		StatelessResetKey:   &resetKey,
		VerifySourceAddress: func(net.Addr) bool { return handshakes.exceeded() },
		ConnContext:         t.watchHandshake,
	}
	s.prime()
	if t.cfg.Accept {
		if s.listener, err = s.quic.Listen(t.serverTLS(t.admitQUIC), acceptConfig()); err != nil {
			return nil, errors.Join(err, s.close())
		}
	}
	return s, nil
}

func (t *Transport) listenUDP(addr string) (net.PacketConn, error) {
	if t.cfg.Simulated != nil {
		return t.cfg.Simulated.ListenPacket(addr)
	}
	return net.ListenPacket("udp", addr)
}

// portTries is how many free UDP ports are tried to find one that is also free for TCP.
const portTries = 16

// openPorts opens the UDP port and, if Accept is set and the carrier is not only QUIC, the TCP port
// with the same number.
func (t *Transport) openPorts() error {
	for try := 1; ; try++ {
		s, err := t.openSocket(t.cfg.Listen)
		if err != nil {
			return err
		}
		var listener net.Listener
		var taken error
		if t.cfg.Accept && t.cfg.Carrier != CarrierQUIC {
			listener, taken = t.listenTCP(s.udp.LocalAddr().(*net.UDPAddr))
		}
		_, port, _ := net.SplitHostPort(t.cfg.Listen) // openSocket has checked it
		if taken != nil && (port == "0" && try < portTries || t.cfg.Carrier == CarrierTCP) {
			if err := s.close(); err != nil {
				return err
			}
			if port != "0" || try == portTries {
				return taken
			}
			continue
		}
		if t.cfg.Accept {
			s.warnSmallBuffer(t.cfg.Logger)
		}
		t.install(s)
		switch {
		case listener != nil:
			t.serveTCP(listener)
		case taken != nil:
			t.goroutines.Go(func() { t.awaitTCP(taken) })
		}
		return nil
	}
}

// warnSmallBuffer warns about a receive buffer that loses packets under load.
func (s *socket) warnSmallBuffer(log *slog.Logger) {
	if got := receiveBuffer(s.udp); 0 < got && got < smallBuffer {
		log.Warn("UDP receive buffer is small: the kernel may drop packets under load", "bytes", got,
			"set", "net.core.rmem_max=7500000 (sysctl)")
	}
}

// prime makes quic-go keep datagrams that are not QUIC from now on, because it drops them until the
// first read.
func (s *socket) prime() {
	ended, cancel := context.WithCancel(context.Background())
	cancel()
	// The only possible error is that the context has ended.
	_, _, _ = s.quic.ReadNonQUICPacket(ended, nil)
}

// failure returns why a socket has ended, which quic-go reports only to diallers.
func (s *socket) failure() error {
	ended, cancel := context.WithCancel(context.Background())
	cancel()
	_, err := s.quic.Dial(ended, s.udp.LocalAddr(), &tls.Config{}, nil)
	return err
}

// keepSocket reads datagrams that are not QUIC, and reopens the socket when it has failed. Its
// connections are then lost, and dialled again as after a restart of the process.
func (t *Transport) keepSocket() {
	for {
		s := t.socket.Load()
		t.readPackets(s) // until the socket ends
		if t.ctx.Err() != nil {
			return
		}
		reason := s.failure()
		t.cfg.Logger.Error("the UDP socket has failed; reopening it", "addr", t.Addr().String(), "reason", reason)
		_ = s.close() // the socket has already failed
		if !t.reopen(reason) {
			return
		}
		t.cfg.Logger.Info("UDP socket reopened", "addr", t.Addr().String())
	}
}

// reopen opens the same address again, which others know if Accept is set. It returns false if the
// transport is closed.
func (t *Transport) reopen(reason error) bool {
	addr := t.cfg.Listen
	if t.cfg.Accept {
		addr = t.Addr().String()
	}
	since, told := time.Now(), false
	for {
		s, err := t.openSocket(addr)
		if err == nil {
			return t.install(s)
		}
		if !told && time.Since(since) > maxReopenTime && t.cfg.Fatal != nil {
			told = true
			t.cfg.Fatal(fmt.Errorf("transport: the UDP socket has failed (%w) and cannot be opened again: %w", reason, err))
		}
		if !wait.For(t.ctx, reopenEvery) {
			return false
		}
	}
}

// install starts to use a socket and accepts connections on it, unless the transport is closed.
func (t *Transport) install(s *socket) bool {
	t.mu.Lock()
	if t.closed {
		t.mu.Unlock()
		_ = s.close() // nobody has used it yet
		return false
	}
	t.socket.Store(s)
	if s.listener != nil {
		t.goroutines.Go(func() { t.acceptConns(s.listener) })
	}
	t.mu.Unlock()
	return true
}
