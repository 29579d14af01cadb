//go:build !race

package raftnet

import (
	"testing"

	"github.com/manykv/manykv/internal/memory"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/transport"
)

// discarding is a sender that is done with each message at once.
type discarding struct{}

func (discarding) Send(_ string, _ transport.Queue, msg []byte) error {
	memory.Recycle(msg)
	return nil
}

func TestSendingEntriesAllocatesNoCopyOfThem(t *testing.T) {
	n, err := Open(Config{Self: server("n1"), Sender: discarding{}, DialBulk: port{}.DialBulk, Stage: inMemory})
	testkit.Must(t, err)
	defer n.Close()
	g, msg := n.Group(1), entries("n1", span{count: 1, size: 100_000})
	got := testkit.BytesPerRun(100, func() {
		c, err := g.start(server("n2"), msg, dispatch{queue: transport.QueueData, timeout: appendTimeout, complete: ignore})
		testkit.Must(t, err)
		c.forget()
	})
	if want := 4 << 10; got > want {
		t.Errorf("got %d bytes for an entry of 100,000, want at most %d", got, want)
	}
}
