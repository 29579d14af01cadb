package raftnet

import (
	"fmt"
	"strings"

	"github.com/hashicorp/raft"
)

const (
	// storageDigits is the length of a storage ID in an address: 64 bits in hex, padded, because
	// Raft compares addresses byte by byte.
	storageDigits = 16
	// maxNodeName is the length of the longest node name that a certificate may contain.
	maxNodeName = 63
	// maxAddress is the length of the longest server address.
	maxAddress = maxNodeName + 1 + storageDigits
)

// Address returns the Raft server address, which is also the server ID, of a node with a data
// directory. A node whose disk was replaced is another server: it has forgotten its votes and must
// not speak for the server that cast them.
func Address(node string, storage uint64) raft.ServerAddress {
	return raft.ServerAddress(fmt.Sprintf("%s@%0*x", node, storageDigits, storage))
}

// Node returns the node part of a server address. ok is false if addr does not have the form that
// Address returns.
func Node(addr raft.ServerAddress) (node string, ok bool) {
	node, storage, found := strings.Cut(string(addr), "@")
	if !found || node == "" || len(node) > maxNodeName || len(storage) != storageDigits {
		return "", false
	}
	for _, c := range []byte(storage) { // every read looks up leaders, and strings.Trim would build a table each time
		if (c < '0' || c > '9') && (c < 'a' || c > 'f') {
			return "", false
		}
	}
	return node, true
}
