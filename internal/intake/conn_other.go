//go:build !linux

package intake

import "net"

// socketHungUp returns false for unknown.
func socketHungUp(net.Conn) bool { return false }
