//go:build linux

// Command jepsen injects faults into a manykv cluster while clients use it, and checks
// that the cluster keeps its promises.
package main
