// Package simhost describes the machine of a simulated node: its network, disk and clocks.
//
// Only tests implement these interfaces (packages memnet and nodesim), and the program does not link
// them. A Host reaches a node only through fault.NewSimulated. In production, all of them are nil.
package simhost
