// Package vnet connects processes on one machine by a network with faulty links: each can be
// cut, refuse connections, be slow, lose or reorder packets, in one direction or both.
//
//	n, err := vnet.Open(vnet.Config{Here: "clients", Nodes: []string{"n1", "n2", "n3"}})
//	err = n.Do("n1", cmd.Start) // the process lives in n1's network
//	n.Set("n1", "n2", vnet.Link{Loss: 0.3})
//	n.Heal()
//
// This package is for manykv's own tests, and is not part of its public API.
//
// Each node has a Linux network namespace of its own, with loopback and one TUN
// device. This process holds the other ends of all devices and routes between them: it
// reads IPv4 packets and writes them to the destination's device. A healthy link costs one
// read and one write.
//
// It promises that Set applies to every packet routed after it has returned, that packets
// already delayed still arrive, and that the machine's own network is not touched: the
// namespaces and devices disappear with the threads that hold them, at Close or when the
// process ends.
//
// It refuses to run without root and /dev/net/tun. It never changes packets, except by
// flipping a bit, which receivers detect by the checksum.
//
// A Network owns a thread in each node's namespace, a goroutine that reads each
// device, and one that sends delayed packets.
package vnet
