package membership

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/manykv/manykv/cluster/internal/datadir"
	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/sharding"
	"github.com/manykv/manykv/transport"
)

// A node that has lost its data directory looks like a new one, and its settings may not lead to any node of
// its cluster. But those nodes keep calling it. So it listens for a moment before it
// founds a cluster, and asks whoever has called. rivals.go handles calls that come too late.

const (
	// listenFor is how long an empty node listens. It is longer than the pause between two attempts to connect to it.
	listenFor = 500 * time.Millisecond
	// listenForSilent replaces listenFor while a configured address does not answer. The wait must end, because
	// that node may be meant to join later.
	listenForSilent = 5 * time.Second
	// strangerKept is how long a caller is remembered.
	strangerKept = 5 * time.Second
)

// strangers are the nodes that have called recently, and are not known to be in this node's cluster.
type strangers struct {
	called wait.Flag

	mu     sync.Mutex // guards byName
	byName map[string]stranger
}

type stranger struct {
	name, addr string
	cluster    uint64 // 0 if it has named none
	called     time.Time
}

// keepCalling tries to connect to a member until that succeeds or the time is up. Announcements alone are too rare to
// reach it while it listens.
func (n *Member) keepCalling(ctx context.Context, node sharding.NodeID, within time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	for wait.For(ctx, formTick) {
		if _, err := n.cfg.Peers.Call(ctx, node, peer.MethodHello, nil); !errors.Is(err, transport.ErrNotSent) {
			return
		}
	}
}

// NoteStranger records a call; see transport.Config.Stranger.
func (n *Member) NoteStranger(node, addr string, cluster uint64) {
	s := &n.strangers
	s.mu.Lock()
	defer s.mu.Unlock()
	s.expire()
	last, known := s.byName[node]
	if cluster == 0 && last.cluster != 0 || !known && len(s.byName) >= sharding.NodeLimit {
		return
	}
	s.byName[node] = stranger{name: node, addr: addr, cluster: cluster, called: time.Now()}
	s.called.Raise()
}

// expire forgets old calls. The caller holds mu.
func (s *strangers) expire() {
	maps.DeleteFunc(s.byName, func(_ string, one stranger) bool { return time.Since(one.called) > strangerKept })
}

// recent returns the callers, sorted by name.
func (s *strangers) recent() (all []stranger) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.expire()
	for _, name := range slices.Sorted(maps.Keys(s.byName)) {
		all = append(all, s.byName[name])
	}
	return all
}

// outside returns the callers that have named another cluster than the given one.
func (s *strangers) outside(cluster uint64) []stranger {
	return slices.DeleteFunc(s.recent(), func(one stranger) bool { return one.cluster == 0 || one.cluster == cluster })
}

func addrsOf(callers []stranger) (addrs []string) {
	for _, one := range callers {
		addrs = append(addrs, one.addr)
	}
	return addrs
}

// expectedElsewhere returns why this node must not found the given cluster, or "" if no other one has called it.
func (n *Member) expectedElsewhere(cluster uint64) string {
	callers := n.strangers.outside(cluster)
	if len(callers) == 0 {
		return ""
	}
	return fmt.Sprintf("node %s at %s expects node %s in cluster %s; to form a new cluster, stop all nodes of that one",
		callers[0].name, callers[0].addr, n.self().Name, datadir.FormatID(callers[0].cluster))
}

// stillListening returns why it is too early to found a cluster, or "".
func (n *Member) stillListening(around *search) string {
	listened := time.Since(around.began)
	if silent := around.silentAmong(n.cfg.Join); silent != "" && listened < listenForSilent {
		return fmt.Sprintf("waiting up to %v for %s, which may be in a cluster already", listenForSilent, silent)
	}
	if listened < listenFor {
		return "listening for the nodes of an existing cluster"
	}
	return ""
}
