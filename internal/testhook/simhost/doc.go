// Package simhost describes the machine of a simulated node: its network and its disk.
//
// Only the simulation implements these interfaces (jepsen/nodesim), and the program does not link
// it. A Host reaches a node only through fault.NewSimulated. In production, all of them are nil.
package simhost
