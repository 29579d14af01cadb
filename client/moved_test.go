package client_test

import (
	"errors"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/sharding"
)

// move restarts a node at another address, while the old address stops answering, as for a
// Kubernetes pod.
func (w *fakeCluster) move(n *node) {
	w.t.Helper()
	testkit.Must(w.t, n.trans.Close())
	udp, err := net.ListenPacket("udp", n.addr)
	testkit.Must(w.t, err)
	tcp, err := net.Listen("tcp", n.addr)
	testkit.Must(w.t, err)
	w.t.Cleanup(func() { testkit.Must(w.t, errors.Join(udp.Close(), tcp.Close())) })
	n.listen("127.0.0.1:0")
	n.addr = n.trans.Addr().String()
	w.changeMap(func(m *sharding.Map) {
		for i := range m.Nodes {
			if string(m.Nodes[i].ID) == n.name {
				m.Nodes[i].Addr = n.addr
			}
		}
	})
}

// changeMap replaces the cluster's map by a newer one with other nodes.
func (w *fakeCluster) changeMap(change func(*sharding.Map)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	m := *w.m
	m.Epoch++
	m.Nodes = slices.Clone(m.Nodes)
	change(&m)
	w.m = &m
}

// Only one node leads, and moves again and again: each time a client finds it without waiting for its old address.
func TestANodeThatMovesIsFoundAtOnce(t *testing.T) {
	t.Parallel()
	const moves = 8
	w := newFakeCluster(t, "test")
	n1, n2 := w.node("n1"), w.node("n2")
	w.form(n1, n2)
	n2.refuses(wire.Verdict{Status: wire.StatusNotLeader})
	c := w.open(w.config(n2.addr))
	testkit.Must(t, c.CreateBucket(t.Context(), "files"))
	b, err := c.Bucket(t.Context(), "files")
	testkit.Must(t, err)
	for name, call := range map[string]func() error{
		"write": func() error { return b.Set(t.Context(), "a", nil) },
		"read": func() error {
			_, _, err := b.Get(t.Context(), "a")
			return err
		},
	} {
		prompt := 0
		for range moves {
			w.move(n1)
			if elapsed(func() { testkit.Must(t, call()) }) < time.Second { // two attempts at a silent address take longer
				prompt++
			}
		}
		if prompt < moves/4 { // a busy machine delays some, waiting for the old address delays all
			t.Errorf("%s: after %d of %d moves the node was found within a second", name, prompt, moves)
		}
	}
}

// A client's first call to a node that its map lacks succeeds. Such a call has only a second to
// connect, so a busy machine fails some clients; without a newer map, all would fail.
func TestANodeThatJoinedIsFoundAtOnce(t *testing.T) {
	t.Parallel()
	w := newFakeCluster(t, "test")
	n1, n2 := w.node("n1"), w.node("n2")
	var err error
	for range 20 {
		w.form(n1)
		c := w.open(w.config(n1.addr))
		w.changeMap(func(m *sharding.Map) {
			m.Nodes = append(m.Nodes, sharding.Node{ID: "n2", Addr: n2.addr})
		})
		if _, _, _, _, err = c.Hash(t.Context(), "n2", 1); err == nil {
			break
		}
	}
	testkit.Must(t, err)
}
