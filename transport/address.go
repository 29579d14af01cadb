package transport

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"strings"
)

// DefaultPort is the port of a node if no other is given.
const DefaultPort = "7400"

// HostPort parses an address as people write it and returns it as "host:port", with brackets around
// an IPv6 address. An IP address without a port gets DefaultPort. An IPv6 address with a port needs
// brackets, since nothing else shows where the port begins.
func HostPort(text string) (string, error) {
	addr, err := hostPort(text)
	if err != nil {
		return "", fmt.Errorf("%q, want host:port: %w", text, err)
	}
	return addr, nil
}

func hostPort(text string) (string, error) {
	if portAfterIPv6(text) {
		at := strings.LastIndexByte(text, ':')
		return "", fmt.Errorf("an IPv6 address with a port needs brackets: write [%s]%s", text[:at], text[at:])
	}
	inner, opened := strings.CutPrefix(text, "[")
	inner, closed := strings.CutSuffix(inner, "]")
	if ip, err := netip.ParseAddr(inner); err == nil && opened == closed {
		return net.JoinHostPort(ip.String(), DefaultPort), nil
	}
	host, port, err := net.SplitHostPort(text)
	if err != nil {
		return "", err
	}
	if _, err := strconv.ParseUint(port, 10, 16); err != nil {
		return "", fmt.Errorf("port %q is not a number up to 65535", port)
	}
	return net.JoinHostPort(host, port), nil
}

// portAfterIPv6 reports whether text looks like an IPv6 address and a port without brackets:
// fd00::5:7400. If all of it is meant as an address, it needs brackets, too.
func portAfterIPv6(text string) bool {
	at := strings.LastIndexByte(text, ':')
	if at < 0 {
		return false
	}
	ip, noIP := netip.ParseAddr(text[:at])
	_, noPort := strconv.ParseUint(text[at+1:], 10, 16)
	return noIP == nil && ip.Is6() && noPort == nil
}

// Wildcard reports whether an address, "host:port", stands for all addresses of a host: a process
// can listen there, but nobody can connect to it.
func Wildcard(addr string) bool {
	host, _, err := net.SplitHostPort(addr)
	ip, noIP := netip.ParseAddr(host)
	return err == nil && (host == "" || noIP == nil && ip.Unmap().IsUnspecified())
}

// dialTarget returns the address to dial for "host:port". Config.Dial gets host names as they are,
// because they may resolve only behind a proxy. Otherwise attempt selects one of a name's addresses.
func (t *Transport) dialTarget(ctx context.Context, addr string, attempt int) (string, error) {
	if t.cfg.Dial != nil {
		return addr, nil
	}
	all, err := t.resolve(ctx, addr)
	if err != nil {
		return "", err
	}
	return all[attempt%len(all)].String(), nil
}

// lookup resolves "host:port" to an address that our socket can reach.
func (t *Transport) lookup(ctx context.Context, addr string) (*net.UDPAddr, error) {
	all, err := t.Lookup(ctx, addr)
	if err != nil {
		return nil, err
	}
	return net.UDPAddrFromAddrPort(all[0]), nil
}

// Lookup resolves "host:port" to the addresses that our socket can reach, at least one. It queries
// the resolver only if host is a name, and only until ctx ends.
func (t *Transport) Lookup(ctx context.Context, addr string) ([]netip.AddrPort, error) {
	if literal, err := netip.ParseAddrPort(addr); err == nil {
		return []netip.AddrPort{literal}, nil
	}
	host, portText, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, err
	}
	port, err := strconv.ParseUint(portText, 10, 16)
	if err != nil {
		return nil, fmt.Errorf("address %q: port: %w", addr, err)
	}
	network := "ip"
	if t.Addr().IP.To4() != nil {
		network = "ip4" // a socket bound to an IPv4 address can only reach IPv4 addresses
	}
	ips, err := net.DefaultResolver.LookupNetIP(ctx, network, host)
	if err != nil {
		return nil, err
	}
	if len(ips) == 0 {
		return nil, fmt.Errorf("address %q: host has no address", addr)
	}
	all := make([]netip.AddrPort, len(ips))
	for i, ip := range ips {
		all[i] = netip.AddrPortFrom(ip.Unmap(), uint16(port))
	}
	return all, nil
}
