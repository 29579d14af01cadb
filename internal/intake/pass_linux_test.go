package intake

import (
	"context"
	"errors"
	"net"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/testkit"
)

// connect returns the two ends of a TCP connection.
func connect(t *testing.T) (client, server net.Conn) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	testkit.Must(t, err)
	defer l.Close()
	client, err = net.Dial("tcp", l.Addr().String())
	testkit.Must(t, err)
	server, err = l.Accept()
	testkit.Must(t, err)
	t.Cleanup(func() { _, _ = client.Close(), server.Close() })
	return client, server
}

// This uses Go's real scheduler. Without the gate, the first round trip would wait for the whole burst.
func TestABurstOfRequestsDoesNotDelayMessages(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	const requests, cost = 1000, 200 * time.Microsecond
	g := New()
	var begun atomic.Int64
	var all sync.WaitGroup
	client, server := connect(t)
	all.Go(func() {
		for b := []byte{0}; ; _, _ = server.Write(b) {
			if _, err := server.Read(b); err != nil {
				return
			}
		}
	})
	start := make(chan struct{})
	for range requests {
		all.Go(func() {
			<-start
			if err := g.Enter(t.Context(), Upload); err != nil {
				t.Error(err)
			}
			for began := time.Now(); time.Since(began) < cost; {
			}
			begun.Add(1)
		})
	}
	close(start)
	trips := 0
	for b := []byte{0}; begun.Load() < requests; trips++ {
		_, err := client.Write(b)
		testkit.Must(t, err)
		_, err = client.Read(b)
		testkit.Must(t, err)
	}
	testkit.Must(t, client.Close())
	all.Wait()
	if trips < 4 {
		t.Errorf("%d round trips during the burst, want at least 4", trips)
	}
}

func TestARequestIsDroppedIfItsConnectionIsClosed(t *testing.T) {
	for _, closed := range []bool{false, true} {
		client, server := connect(t)
		_, err := client.Write([]byte("a body that nobody has read"))
		testkit.Must(t, err)
		var want error
		if closed {
			want = ErrLeft
			testkit.Must(t, client.Close())
			testkit.Await(t, "the server's kernel knows", func() bool { return HungUp(server) })
		}
		g := New()
		w := g.queues[Upload].push(time.Now().Add(-checkCallerAfter))
		go g.run()
		if err := g.await(WithConn(context.Background(), server), &g.queues[Upload], w); !errors.Is(err, want) {
			t.Errorf("closed: %v: got %v, want %v", closed, err, want)
		}
	}
}
