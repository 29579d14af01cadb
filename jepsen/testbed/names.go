package testbed

import "fmt"

// AnyNode makes Cluster.Dial open a client that calls the shards' leaders.
const AnyNode = -1

// NodeName returns the name of a node; the first one is 0.
func NodeName(node int) string { return fmt.Sprintf("n%d", node+1) }

// Clients is the name of the network endpoint that all clients share.
const Clients = "clients"

// MaxClockDrift is how much too fast a node's monotonic clock may run, in 1024ths.
const MaxClockDrift = 80
