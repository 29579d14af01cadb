package transport

import (
	"net"
	"testing"

	"github.com/manykv/manykv/internal/testkit"
)

// A node logs a warning if its socket has a small buffer, and nothing if it has a large one.
func TestSmallReceiveBufferIsTold(t *testing.T) {
	udp, err := net.ListenUDP("udp4", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
	testkit.Must(t, err)
	defer udp.Close()
	lines := new(logLines)
	testkit.Must(t, udp.SetReadBuffer(smallBuffer)) // the kernel reports twice that, if it grants it
	if receiveBuffer(udp) >= smallBuffer {
		(&socket{udp: udp}).warnSmallBuffer(lines.logger())
		if len(lines.lines) != 0 {
			t.Errorf("of a large buffer it logged %q, want nothing", lines.lines)
		}
	}
	testkit.Must(t, udp.SetReadBuffer(smallBuffer/16))
	(&socket{udp: udp}).warnSmallBuffer(lines.logger())
	lines.await(t, "receive buffer", "bytes=393216", "net.core.rmem_max=7500000")
}
