package transport

import (
	"encoding/binary"
	"errors"
	"sync"
	"testing"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/transport/certs"
)

// mailbox stores one-way messages in the order of their arrival.
type mailbox struct {
	mu    sync.Mutex
	got   [][]byte
	froms []certs.Identity
}

func (m *mailbox) receive(from certs.Identity, msg []byte) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.got = append(m.got, msg)
	m.froms = append(m.froms, from)
}

func (m *mailbox) count() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(m.got)
}

// connect sends until there is a connection, as callers of Send do.
func connect(t *testing.T, from *Transport, to string) {
	t.Helper()
	testkit.Await(t, "connections", func() bool {
		calls, err := from.linkTo(forRequests, to)
		testkit.Must(t, err)
		control, err := from.linkTo(forControl, to)
		testkit.Must(t, err)
		return calls.peek() != nil && (!from.cfg.Accept || control.peek() != nil)
	})
}

func TestQueuesKeepTheirOrder(t *testing.T) {
	t.Parallel()
	w := newSteadyCluster(t, "a")
	var box mailbox
	w.node("n1", func(c *Config) { c.Receive = box.receive })
	n2 := w.node("n2")
	if err := n2.Send("n1", QueueControl, []byte("first")); !errors.Is(err, ErrNotSent) {
		t.Fatalf("before there is a connection: got %v, want ErrNotSent", err)
	}
	connect(t, n2, "n1")
	const messages = 3000
	for i := range uint64(messages) {
		for _, queue := range []Queue{QueueControl, QueueData} {
			// Every hundredth message is cut into frames. The small ones after it must not overtake
			// it.
			size := 16
			if queue == QueueData && i%100 == 0 {
				size += 2 * writeBytes
			}
			msg := make([]byte, size)
			binary.BigEndian.PutUint64(msg, uint64(queue))
			binary.BigEndian.PutUint64(msg[8:], i)
			testkit.Must(t, n2.Send("n1", queue, msg))
		}
	}
	testkit.Await(t, "all arrive", func() bool { return box.count() == 2*messages })
	var next [queueCount]uint64
	for i, msg := range box.got {
		queue, n := binary.BigEndian.Uint64(msg), binary.BigEndian.Uint64(msg[8:])
		if n != next[queue] {
			t.Fatalf("queue %d: got message %d, want %d", queue, n, next[queue])
		}
		next[queue]++
		if box.froms[i] != n2.Self() {
			t.Fatalf("message from %s, want %s", box.froms[i], n2.Self())
		}
	}
}

func TestFullQueueRefuses(t *testing.T) {
	t.Parallel()
	w := newSteadyCluster(t, "a")
	release := make(chan struct{})
	w.node("n1", func(c *Config) {
		c.Receive = func(certs.Identity, []byte) { <-release }
	})
	defer close(release)
	n2 := w.node("n2")
	connect(t, n2, "n1")
	msg := fill(1 << 20)
	maxQueued := (dataQueueBytes + maxConnWindow) / len(msg) // messages queued here and in transit
	var sent int
	for sent <= maxQueued {
		if err := n2.Send("n1", QueueData, msg); err != nil {
			if !errors.Is(err, ErrNotSent) {
				t.Fatalf("got %v, want ErrNotSent", err)
			}
			break
		}
		sent++
	}
	if sent < dataQueueBytes/len(msg)-1 || sent > maxQueued {
		t.Fatalf("%d MiB queued before the queue refused, want about %d", sent, dataQueueBytes>>20)
	}
	testkit.Must(t, n2.Send("n1", QueueControl, []byte("passes"))) // the other queue is not full
	_, err := n2.Call(testContext(t), "n1", anyMethod, fill(1000))
	testkit.Must(t, err)
}

func TestWhoMayNotSend(t *testing.T) {
	t.Parallel()
	w := newCluster(t, "a")
	w.node("n1")
	if err := w.client("c1").Send("n1", QueueControl, nil); !errors.Is(err, ErrNotSent) {
		t.Errorf("client: got %v, want ErrNotSent", err)
	}
	n2 := w.node("n2")
	for what, err := range map[string]error{
		"no such queue": n2.Send("n1", queueCount, nil),
		"too large":     n2.Send("n1", QueueData, make([]byte, defaultMaxMessage+1)),
		"no such node":  n2.Send("n9", QueueData, nil),
	} {
		if !errors.Is(err, ErrNotSent) {
			t.Errorf("%s: got %v, want ErrNotSent", what, err)
		}
	}
	if refused := n2.Stats().RefusedSends; refused != 3 {
		t.Errorf("counted %d refused sends, want 3", refused)
	}
}
