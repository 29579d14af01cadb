//go:build !linux

package intake

import "net"

// HungUp returns false for unknown.
func HungUp(net.Conn) bool { return false }
