package address

import (
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"

	"github.com/manykv/manykv/cluster"
)

// LastPort is the highest port number.
const LastPort = 1<<16 - 1

// HostPort parses an address, whose host may be empty.
func HostPort(text string) (string, error) {
	if err := mistake(text); err != nil {
		return "", fmt.Errorf("%q, want host:port: %w", text, err)
	}
	return cluster.HostPort(text)
}

// Node parses the address of a node.
func Node(text string) (string, error) {
	addr, err := HostPort(text)
	if err != nil {
		return "", err
	}
	if host, port, err := Split(addr); err != nil || host == "" || port == 0 {
		return "", fmt.Errorf("%q, want host:port: both are needed", text)
	}
	return addr, nil
}

// Nodes parses addresses of nodes; each text may hold several, separated by commas.
func Nodes(texts []string) (addrs []string, err error) {
	for _, text := range texts {
		for one := range strings.SplitSeq(text, ",") {
			addr, err := Node(strings.TrimSpace(one))
			if err != nil {
				return nil, err
			}
			addrs = append(addrs, addr)
		}
	}
	return addrs, nil
}

// Split splits host:port. The host may be empty, as in an address to listen on.
func Split(text string) (host string, port uint64, err error) {
	if err := mistake(text); err != nil {
		return "", 0, err
	}
	host, digits, err := net.SplitHostPort(text)
	if err != nil {
		return "", 0, err
	}
	if port, err = strconv.ParseUint(digits, 10, 16); err != nil {
		return "", 0, fmt.Errorf("port %q is not a number up to %d", digits, LastPort)
	}
	return host, port, nil
}

// mistake explains a common mistake in an address; nil if it finds none.
func mistake(text string) error {
	if _, rest, ok := strings.Cut(text, "://"); ok {
		return fmt.Errorf("write %s", strings.TrimRight(rest, "/"))
	}
	if strings.ContainsAny(text, ", ;") {
		return errors.New("one address, without commas or spaces")
	}
	return nil
}
