// Package freeport chooses ports for nodes that tests and benchmarks start. No other caller gets
// such a port before the process ends, so a node can be stopped and restarted at its address.
package freeport
