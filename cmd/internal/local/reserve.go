package local

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"

	"github.com/manykv/manykv/cmd/internal/address"
)

// AnyPort chooses among these ports. Systems give higher ones to outgoing connections, which could take the port of a
// node that is down.
const firstAnyPort, anyPorts = 20_000, 10_000

// reservations keep other clusters from choosing the ports of this one. A port is free until its node has started, and
// again while that is down, so trying it is not enough. Choosing again after a collision would not protect the second case.
type reservations struct{ held []io.Closer }

// choose reserves the ports of a plan. It replaces AnyPort, and gives a plan without Ports the free ones from first on.
func (r *reservations) choose(pl *plan, first int) (err error) {
	fixed := slices.Clone(pl.Ports)
	for _, port := range []int{pl.HTTP, pl.Redis} {
		for i := 0; port > 0 && i < pl.Nodes; i++ {
			fixed = append(fixed, port+i)
		}
	}
	for _, port := range fixed {
		if held, err := reservePort(port); err == nil { // checkPorts or the node reports one that is in use
			r.held = append(r.held, held)
		}
	}

	for _, port := range []*int{&pl.HTTP, &pl.Redis} {
		if *port == AnyPort && err == nil {
			*port, err = r.row(pl.Nodes)
		}
	}
	if first == AnyPort {
		first = randomPort()
	}
	if pl.Ports == nil && err == nil {
		pl.Ports, err = r.from(first, pl.Nodes)
	}
	return err
}

// from takes n ports from first upwards.
func (r *reservations) from(first, n int) ([]int, error) {
	var ports []int
	for port := first; port <= address.LastPort && len(ports) < n; port++ {
		if r.take(port) {
			ports = append(ports, port)
		}
	}
	if len(ports) < n {
		return nil, fmt.Errorf("%d of the ports %d to %d are free, want %d", len(ports), first, address.LastPort, n)
	}
	return ports, nil
}

// row takes n consecutive ports, and returns the first.
func (r *reservations) row(n int) (first int, err error) {
	const tries = 100
	for range tries {
		first, taken := randomPort(), 0
		for taken < n && r.take(first+taken) {
			taken++
		}
		if taken == n {
			return first, nil
		}
	}
	return 0, fmt.Errorf("found no %d free ports in a row from %d to %d", n, firstAnyPort, firstAnyPort+anyPorts)
}

func randomPort() int { return firstAnyPort + rand.IntN(anyPorts) }

// take reserves a port if it is free for both UDP and TCP.
func (r *reservations) take(port int) bool {
	held, err := reservePort(port)
	if errors.Is(err, errReserved) {
		return false // trying the port could make its node fail to start
	}

	free := isFree(port)
	switch {
	case err != nil: // a sandbox may forbid reservations
	case free:
		r.held = append(r.held, held)
	default:
		_ = held.Close() // nothing was written to it
	}
	return free
}

var errReserved = errors.New("another cluster has reserved the port")

func (r *reservations) release() (err error) {
	for _, held := range r.held {
		err = errors.Join(err, held.Close())
	}
	r.held = nil
	return err
}
