package transport

import (
	"fmt"
	"slices"
)

// One port serves clients and nodes. The protocol negotiated in the TLS handshake determines the
// rules for a connection, and the version that a node speaks.
const (
	protoClient        = "manykv-client/1" // a client, or a tool with a node's certificate, to a node
	protoClusterClient = "manykv-client/2" // the same, with cluster IDs (cluster.go)
)

func isClientProtocol(protocol string) bool {
	return protocol == protoClient || protocol == protoClusterClient
}

// firstClusterPeer is the first version of the protocol between nodes that has cluster IDs.
const firstClusterPeer = 15

// peerProtocols are the protocols between nodes, one for each format version (package kv).
// Most differ only in name. This lets a cluster whose formats have changed refuse nodes that do not
// support them.
var peerProtocols = []string{
	"manykv-peer/1", "manykv-peer/2", "manykv-peer/3", "manykv-peer/4", "manykv-peer/5",
	"manykv-peer/6", "manykv-peer/7", "manykv-peer/8", "manykv-peer/9", "manykv-peer/10",
	"manykv-peer/11", "manykv-peer/12", "manykv-peer/13", "manykv-peer/14", "manykv-peer/15",
	"manykv-peer/16", "manykv-peer/17", "manykv-peer/18", "manykv-peer/19",
}

// peerVersion returns the version of a protocol between nodes, or 0 for other protocols.
func peerVersion(protocol string) int { return slices.Index(peerProtocols, protocol) + 1 }

// offeredProtocols returns the protocols that we speak with other nodes, newest first.
func (t *Transport) offeredProtocols() []string {
	protocols := slices.Clone(peerProtocols[t.oldestPeer.Load()-1:])
	slices.Reverse(protocols)
	return protocols
}

const outdatedReason = "cluster format version upgraded; older programs can no longer join"

// RequirePeers sets the minimum version of the protocol between nodes. From now on, nodes that
// speak only older versions are refused, and connections to them are closed. A lower version than
// the current minimum changes nothing.
func (t *Transport) RequirePeers(version int) error {
	if version < 1 || version > len(peerProtocols) {
		return fmt.Errorf("transport: version %d of the nodes' protocol, want 1 to %d", version, len(peerProtocols))
	}
	t.mu.Lock()
	t.oldestPeer.Store(max(t.oldestPeer.Load(), int32(version)))
	t.mu.Unlock()
	links, conns := t.connections()
	// Later connections check the new version themselves: see keep and attemptEnded.
	for _, a := range conns {
		if t.outdated(a.session) {
			a.end(codeClosed, outdatedReason)
		}
	}
	for _, l := range links {
		if conn := l.up(); conn != nil && t.outdated(conn.session) {
			conn.end(codeClosed, outdatedReason)
		}
	}
	return nil
}

// outdated reports whether the other side of a connection is a node whose version is too old.
func (t *Transport) outdated(s session) bool {
	version := peerVersion(s.TLS().NegotiatedProtocol)
	return version > 0 && version < int(t.oldestPeer.Load())
}
