// Package testcluster runs clusters for tests. It issues the certificates, configures and opens the nodes, and closes
// them when the test ends. If the test has failed, it says where their logs are.
//
// This package is for manykv's own tests, and is not part of its public API.
//
// Within virtual.Run, the nodes and clients use its network. That is how a test should run a cluster. Elsewhere they use
// real sockets on loopback, for tests that need QUIC, name servers, other processes or the kernel.
//
// The tests within package cluster use this package too, so it cannot import that one. Callers pass cluster.Open instead,
// from which the compiler infers that C is cluster.Config and N is *cluster.Node:
//
//	c := testcluster.New(t, cluster.Open, 3, nil)
//	c.StartAll()
//	cl := c.Client(c.ClientConfig())
//
// With the environment variable MANYKV_TEST_LOG=1, go test -v prints all logs.
package testcluster
