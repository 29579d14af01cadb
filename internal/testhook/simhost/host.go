package simhost

import (
	"context"
	"net"
	"time"

	"github.com/manykv/manykv/internal/host/diskspace"
	"github.com/manykv/manykv/internal/host/uptime"
)

// Host is the machine of one process. The zero value is the real one.
type Host struct {
	Network Network
	Disk    Disk
	Clocks  Clocks // may be nil
	// RequestCost is the processor time of each request that the node admits. With more than 0, it can be overloaded.
	RequestCost time.Duration
	// Probe, if set, receives pointers to parts of the node and to their configurations, before the node
	// uses them. A test can keep them, or wrap their callbacks.
	Probe func(part any)
}

// Simulated reports whether the process runs in virtual time.
func (h Host) Simulated() bool { return h.Network != nil }

// Clocks are a machine's clocks other than Go's monotonic one.
type Clocks interface {
	Uptime() uptime.Clock
	Wall() time.Time
}

// Uptime returns the clock that counts from the machine's boot.
func (h Host) Uptime() uptime.Clock {
	switch {
	case h.Clocks != nil:
		return h.Clocks.Uptime()
	case h.Simulated():
		return uptime.Process()
	default:
		return uptime.System()
	}
}

// Wall reads the machine's wall clock.
func (h Host) Wall() time.Time {
	if h.Clocks != nil {
		return h.Clocks.Wall()
	}
	return time.Now()
}

// Network replaces the sockets of a process.
type Network interface {
	Dial(ctx context.Context, network, address string) (net.Conn, error)
	Listen(address string) (net.Listener, error)
	// ListenPacket opens a socket whose addresses are of type *net.UDPAddr.
	ListenPacket(address string) (net.PacketConn, error)
}

// Conn is a connection of a Network.
type Conn interface {
	net.Conn
	// HungUp reports whether the other side has closed the connection, even if data is left to read.
	HungUp() bool
}

// Disk decides how operations on the store and on the logs end, and tracks what is not synced. The files themselves are real.
type Disk interface {
	// BeforeRead returns the error of a read, or nil to let it happen.
	BeforeRead(path string, offset int64, bytes int) error
	// BeforeGrow returns the error of a write that takes more space, or nil to let it happen.
	BeforeGrow(bytes int64) error
	// BeforeWrite announces a write, which a power cut may undo until the file is synced.
	BeforeWrite(path string, offset int64, bytes int)
	// SyncFile calls sync, which makes the earlier writes to a file durable unless it fails.
	SyncFile(path string, sync func() error) error
	// BeforeSync waits for as long as a sync takes.
	BeforeSync()
	// Usage replaces diskspace.Of.
	Usage(dir string) (diskspace.Usage, error)
}

// Measure returns the function that measures a disk, or the real one if d is nil.
func Measure(d Disk) func(dir string) (diskspace.Usage, error) {
	if d == nil {
		return diskspace.Of
	}
	return d.Usage
}
