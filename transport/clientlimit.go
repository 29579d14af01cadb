package transport

import (
	"errors"
	"fmt"
)

const (
	// memoryPerClient is how much of a node's memory admits one client. A connection takes about 50 KiB of heap and
	// stacks on TCP, 170 KiB on QUIC, and 300 KiB on TCP once it has been busy. So clients take at most a seventh,
	// which fits within Go's share of the memory even under load.
	memoryPerClient = 2 << 20
	// minClients is the limit of small nodes, and of those whose memory is unknown. Few open files don't lower it,
	// because clients then connect by QUIC.
	minClients = 4096
	// reservedForNodes is how many more connections nodes may open: each of 128 needs three.
	reservedForNodes = 512
)

var errTooMany = errors.New("too many connections")

// clientLimit is the number of incoming connections beyond which clients are refused.
type clientLimit struct {
	connections int64
	refusal     error // names the limit, and what raises it
}

// newClientLimit returns the limit for a node's memory, and for the descriptors that its clients may use.
func newClientLimit(memoryBytes int64, files int) clientLimit {
	byMemory, byFiles := memoryBytes/memoryPerClient, int64(files)
	limit := max(minClients, min(byMemory, byFiles))
	moreMemory := fmt.Sprintf("the setting memory (%d clients per GiB)", 1<<30/memoryPerClient)
	const moreFiles = "the limit of open files (ulimit -n)"
	var remedy string
	switch {
	case byFiles > limit:
		remedy = moreMemory
	case byMemory > limit:
		remedy = moreFiles
	default:
		remedy = moreMemory + " and " + moreFiles
	}
	return clientLimit{limit, fmt.Errorf("%w: the limit is %d; close some, or raise %s", errTooMany, limit, remedy)}
}

// countAccepted counts a new incoming connection, unless there is no room even for a node's.
func (t *Transport) countAccepted() bool {
	if t.stats.accepted.Add(1) > t.clients.connections+reservedForNodes {
		t.stats.accepted.Add(-1)
		return false
	}
	return true
}

// refusesClient reports whether the remaining connections are reserved for nodes, and logs it if so.
func (t *Transport) refusesClient() bool {
	if t.stats.accepted.Load() <= t.clients.connections {
		return false
	}
	t.warnOfRefusal("refusing clients", "because", t.clients.refusal)
	return true
}
