package netfault

import (
	"errors"
	"net"
	"sync/atomic"
)

const (
	// portTries is how many free TCP ports are tried to find one that is also free for UDP.
	portTries        = 16
	maxDatagramBytes = 64 << 10
)

// Proxy returns an address on loopback whose TCP and UDP traffic crosses the link to a target. It is
// for diallers that cannot use Dial, such as QUIC's. The target's datagrams go to the latest sender.
func (l *Link) Proxy(target *net.UDPAddr) (addr string, err error) {
	back, err := net.DialUDP("udp", nil, target)
	if err != nil {
		return "", err
	}
	listener, front, err := listenBoth()
	if err != nil {
		return "", errors.Join(err, back.Close())
	}
	var sender atomic.Pointer[net.UDPAddr]
	l.goroutines.Go(func() {
		l.forwardDatagrams(front, func(b []byte, from *net.UDPAddr) {
			sender.Store(from)
			_, _ = back.Write(b) // datagrams may be lost
		})
	})
	l.goroutines.Go(func() {
		l.forwardDatagrams(back, func(b []byte, _ *net.UDPAddr) { _, _ = front.WriteToUDP(b, sender.Load()) })
	})
	l.goroutines.Go(func() { l.forwardConns(listener, target.String()) })
	l.goroutines.Go(func() {
		<-l.ctx.Done()
		_ = errors.Join(listener.Close(), front.Close(), back.Close()) // there is nobody to tell
	})
	return listener.Addr().String(), nil
}

func listenBoth() (*net.TCPListener, *net.UDPConn, error) {
	for try := 1; ; try++ {
		tcp, err := listenTCP()
		if err != nil {
			return nil, nil, err
		}
		udp, err := net.ListenUDP("udp", net.UDPAddrFromAddrPort(tcp.Addr().(*net.TCPAddr).AddrPort()))
		if err == nil {
			return tcp, udp, nil
		}
		_ = tcp.Close() // nobody has used it
		if try == portTries {
			return nil, nil, err
		}
	}
}

func (l *Link) forwardConns(listener *net.TCPListener, target string) {
	for {
		near, err := listener.AcceptTCP()
		if err != nil {
			return
		}
		far, err := dialTCP(l.ctx, target)
		if err != nil {
			_ = near.Close() // this passes on the refusal
			continue
		}
		l.goroutines.Go(func() { l.join(near, far) })
	}
}

func (l *Link) forwardDatagrams(socket *net.UDPConn, deliver func(b []byte, from *net.UDPAddr)) {
	buf := make([]byte, maxDatagramBytes)
	for l.ctx.Err() == nil {
		n, from, err := socket.ReadFromUDP(buf)
		c := l.Condition()
		if err == nil && !c.Cut && (c.MaxDatagram == 0 || n <= c.MaxDatagram) {
			deliver(buf[:n], from)
		}
	}
}
