package main

import (
	"fmt"
	"net"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/jepsen/sim/dns"
)

// stateful is a cluster as in Kubernetes and Swarm: each node has its own address, all use
// the same port, and one name stands for all.
type stateful struct {
	*site
	port int // UDP: the node; TCP: its health
}

const allNodes = "manykv.example"

func host(n int) string { return fmt.Sprintf("127.0.0.%d", n) }

// node starts a node at an address; it advertises a name or the address.
func (s *stateful) node(name, host, advertise string) *process {
	s.t.Helper()
	return s.background("server", "--data-dir", name, "--listen", fmt.Sprintf("%s:%d", host, s.port), "--advertise", fmt.Sprintf("%s:%d", advertise, s.port),
		"--join", fmt.Sprintf("%s:%d", allNodes, s.port), "--bootstrap-expect", "3", "--http", fmt.Sprintf("%s:%d", host, s.port),
		"--ca-file", "ca.crt", "--gossip-key-file", "gossip.key", "--cert-file", name+".crt", "--key-file", name+".key")
}

// ready waits until the node at an address is ready, and returns how long that took.
func (s *stateful) ready(host string) time.Duration {
	s.t.Helper()
	began := time.Now()
	ready(s.t, fmt.Sprintf("http://%s:%d/readyz", host, s.port))
	return time.Since(began)
}

// freeEverywhere returns a port that is free at the first n addresses, for UDP and TCP.
func freeEverywhere(t *testing.T, n int) int {
	t.Helper()
	for range 100 {
		port, free := takePorts(t, 1), true
		for i := range n {
			at := fmt.Sprintf("%s:%d", host(i+1), port)
			udp, err := net.ListenPacket("udp", at)
			free = free && err == nil && udp.Close() == nil
			tcp, err := net.Listen("tcp", at)
			free = free && err == nil && tcp.Close() == nil
		}
		if free {
			return port
		}
	}
	t.Fatal("no port is free")
	return 0
}

func TestThreeServersBehindOneName(t *testing.T) {
	testkit.Slow(t)
	if testing.Short() {
		t.Skip("starts real processes")
	}
	t.Parallel()
	server, err := dns.Serve()
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := server.Close(); err != nil {
			t.Error(err)
		}
	}()
	s := &stateful{&site{t: t, dir: t.TempDir(), names: server.Addr(), apart: true}, freeEverywhere(t, 5)}
	s.must("", "cert", "ca", "--dir", ".", "--cluster", "k8s")
	for _, name := range []string{"n1", "n2", "n3"} {
		s.must("", "cert", "node", "--dir", ".", name)
	}
	s.must("", "cert", "client", "--dir", ".", "app", "--addr", fmt.Sprintf("%s:%d", host(1), s.port))

	server.Set("n2.example", host(2))
	server.Set(allNodes, host(1), host(2), host(3))
	s.node("n1", host(1), host(1))
	n2 := s.node("n2", host(2), "n2.example")
	n3 := s.node("n3", host(3), host(3))
	for i := range 3 {
		t.Logf("n%d is ready after %v", i+1, s.ready(host(i+1)))
	}
	config := filepath.Join(s.dir, clientFile)
	s.must("", "set", "files", "a", "1", "--create", "--config", config)

	// Kill nodes and restart them at another address: first one that advertises the address,
	// then one that advertises a name that its peers still resolve to the old address.
	for _, c := range []struct {
		old                 *process
		name, at, advertise string
	}{{n3, "n3", host(4), host(4)}, {n2, "n2", host(5), "n2.example"}} {
		c.old.ends(syscall.SIGKILL)
		s.node(c.name, c.at, c.advertise)
		t.Logf("%s is ready at its new address after %v", c.name, s.ready(c.at))
		server.Set(c.advertise, c.at) // clients know only this name
		s.must("", "set", "files", "a", c.name, "--config", config)
	}
	s.expect(0, "n2", "get", "files", "a", "--config", config)
}
