//go:build !linux

package transport

import (
	"net"
	"time"
)

// limitSilence does nothing: writeWait ends a connection whose other side has gone.
func limitSilence(net.Conn, time.Duration) {}

// unacknowledged returns 0 for unknown.
func unacknowledged(net.Conn) int { return 0 }

// receiveBuffer returns 0 for unknown: the advice on what to set is for Linux.
func receiveBuffer(net.PacketConn) int { return 0 }

// countSegments returns zeros for unknown.
func countSegments(net.Conn) PacketCounts { return PacketCounts{} }

// minRoundTrip returns 0 for unknown.
func minRoundTrip(net.Conn) time.Duration { return 0 }
