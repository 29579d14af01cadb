package freeport

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"runtime"
	"slices"
	"sync"
	"syscall"
)

const (
	// The ports are below those that the system assigns to connections, one of which could
	// otherwise take a port while its node is down.
	lowest, count = 10_000, 10_000
	// guard is added to a port to get the port of the socket that reserves it among all processes.
	guard = count
	tries = 1000
)

// reserved holds the sockets that reserve ports. They stay open until Release, or until the process ends.
var reserved struct {
	mu      sync.Mutex
	sockets []net.PacketConn
}

// Row returns the first of n consecutive ports that are free on loopback, for both UDP and TCP.
func Row(n int) (first int, err error) {
	for range tries {
		first = lowest + rand.IntN(count-n)
		if err = reserve(first, n); err == nil {
			return first, nil
		}
	}
	return 0, fmt.Errorf("no %d free ports in a row: %w", n, err)
}

// Addrs returns n addresses on loopback with free ports.
func Addrs(n int) (addrs []string, err error) {
	for range n {
		port, err := Row(1)
		if err != nil {
			return nil, err
		}
		addrs = append(addrs, addr(port))
	}
	return addrs, nil
}

// Release lets others reserve the ports of addresses from Addrs.
func Release(addrs ...string) {
	reserved.mu.Lock()
	defer reserved.mu.Unlock()
	reserved.sockets = slices.DeleteFunc(reserved.sockets, func(s net.PacketConn) bool {
		return slices.Contains(addrs, addr(s.LocalAddr().(*net.UDPAddr).Port-guard)) && s.Close() == nil
	})
}

func addr(port int) string { return fmt.Sprintf("127.0.0.1:%d", port) }

// reserve reserves ports, or none of them if one is taken.
func reserve(first, n int) (err error) {
	var sockets []net.PacketConn
	defer func() {
		if err != nil {
			for _, s := range sockets {
				err = errors.Join(err, s.Close())
			}
		}
	}()
	for port := first; port < first+n; port++ {
		s, err := net.ListenPacket("udp4", addr(port+guard))
		if err != nil {
			return err
		}
		sockets = append(sockets, s)
		if err := check(port); err != nil {
			return err
		}
	}
	reserved.mu.Lock()
	defer reserved.mu.Unlock()
	reserved.sockets = append(reserved.sockets, sockets...)
	return nil
}

// probeProcesses makes package os test its support for process handles. It does so once, with a fork that ignores
// syscall.ForkLock.
var probeProcesses = sync.OnceFunc(func() {
	if self, err := os.FindProcess(os.Getpid()); err == nil {
		_ = self.Release() // nothing else uses the handle
	}
})

// check returns an error if a program that does not use this package has taken a port.
func check(port int) error {
	// A child process that is forked now would keep the port taken until it executes its program. On
	// some other systems, package net takes this lock itself.
	if runtime.GOOS == "linux" {
		probeProcesses()
		syscall.ForkLock.RLock()
		defer syscall.ForkLock.RUnlock()
	}
	udp, err := net.ListenPacket("udp4", addr(port))
	if err != nil {
		return err
	}
	tcp, err := net.Listen("tcp4", addr(port))
	if err != nil {
		return errors.Join(err, udp.Close())
	}
	return errors.Join(tcp.Close(), udp.Close())
}
