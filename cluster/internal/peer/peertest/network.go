// Package peertest lets tests answer the calls that a peer.Nodes makes.
package peertest

import (
	"context"
	"time"

	"github.com/manykv/manykv/sharding"
)

// Network answers the calls to other nodes.
type Network func(ctx context.Context, node sharding.NodeID, method byte, request []byte) ([]byte, error)

// Call calls the function.
func (f Network) Call(ctx context.Context, node sharding.NodeID, method byte, request []byte) ([]byte, error) {
	return f(ctx, node, method, request)
}

// Serve gives an empty answer to the node's calls to itself.
func (Network) Serve(context.Context, byte, []byte) ([]byte, error) { return nil, nil }

// Connected reports that every node is connected.
func (Network) Connected(sharding.NodeID) bool { return true }

// Patience returns the limit, as on fast disks.
func (Network) Patience(limit time.Duration) time.Duration { return limit }
