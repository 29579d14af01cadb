package guard

import (
	"net/netip"
	"os"
	"strings"
	"sync"
)

// hostOf returns the IP address of host:port, or the zero Addr if there is none.
func hostOf(addr string) netip.Addr {
	parsed, _ := netip.ParseAddrPort(addr)
	return parsed.Addr().Unmap()
}

// SameMachine reports whether a client is on this machine, given the client's address and the one that the server
// listens on, both host:port. Only 127.0.0.1 and ::1 count, because forwarders use other local addresses for
// connections from other machines: Istio's sidecars use 127.0.0.6, and the port forwarder of rootless Podman uses the
// container's address.
func SameMachine(client, listen string) bool {
	return sameMachine(client, listen, behindPodman())
}

func sameMachine(client, listen string, forwarded bool) bool {
	from := hostOf(client)
	local := from == netip.AddrFrom4([4]byte{127, 0, 0, 1}) || from == netip.IPv6Loopback()
	return local && (!forwarded || isLoopback(listen))
}

// OnlyLocal explains who is served at an address while there are no users.
func OnlyLocal(listen string) string {
	if behindPodman() && !isLoopback(listen) {
		return "without users, nobody is served at this address, because rootless Podman hides the addresses of clients"
	}
	return "without users, only clients on this machine are served, connecting from 127.0.0.1 or ::1"
}

func isLoopback(listen string) bool { return hostOf(listen).IsLoopback() }

// behindPodman reports whether this is a container of rootless Podman, whose port forwarder in some versions connects
// clients of other machines from a loopback address.
var behindPodman = sync.OnceValue(func() bool {
	_, err := os.Stat("/run/.containerenv")
	uids, _ := os.ReadFile("/proc/self/uid_map") // without it, assume rootless
	return rootlessPodman(os.Getenv, err == nil, string(uids))
})

// rootlessPodman reports whether this is a container of rootless Podman, from its environment, whether it has the file
// /run/.containerenv, and its uid map. Images may replace the variable "container". CRI-O has the same file, but no
// forwarder.
func rootlessPodman(env func(string) string, hasFile bool, uids string) bool {
	podman := env("container") == "podman" || hasFile && env("KUBERNETES_SERVICE_HOST") == ""
	allUsers := strings.Join(strings.Fields(uids), " ") == "0 0 4294967295" // no user namespace
	return podman && !allUsers
}
