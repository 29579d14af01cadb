package local

import (
	"errors"
	"fmt"
	"io"
	"net"
	"syscall"
)

// reservePort binds an abstract socket. Like a port, it belongs to the network namespace and ends with its process.
func reservePort(port int) (io.Closer, error) {
	socket, err := net.ListenPacket("unixgram", fmt.Sprintf("@manykv-up-%d", port))
	if errors.Is(err, syscall.EADDRINUSE) {
		return nil, errReserved
	}
	return socket, err
}
