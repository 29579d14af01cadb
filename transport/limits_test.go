package transport

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/memory"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/transport/certs"
)

func TestOverBudgetIsRefusedAtOnce(t *testing.T) {
	t.Parallel()
	w := newCluster(t, "a")
	h := newBlockingHandler()
	n1 := w.node("n1", func(c *Config) { c.Handle, c.InflightBytes = h.handle, 1000 })
	c := w.client("c1")
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() {
		_, err := c.Call(ctx, "n1", anyMethod, fill(900))
		done <- err
	}()
	receive(t, "handler begins", h.began)
	_, err := c.Call(testContext(t), "n1", anyMethod, fill(101))
	wantRemote(t, err, CodeRefused, "1000")
	cancel()
	receive(t, "first call returns", done)
	receive(t, "first handler ends", h.ended)
	testkit.Await(t, "the budget is free again", func() bool { return n1.Stats().InflightBytes == 0 })
	if s := n1.Stats(); s.Served != 1 || s.RefusedCalls != 1 {
		t.Fatalf("ran %d handlers and refused %d calls, want 1 and 1", s.Served, s.RefusedCalls)
	}
}

func wantRemote(t *testing.T, err error, code Code, words ...string) {
	t.Helper()
	remote, ok := errors.AsType[*RemoteError](err)
	if !ok || remote.Code != code || !containsAll(remote.Message, words) {
		t.Fatalf("got %v, want %s with %q", err, code, words)
	}
}

func TestTooManyCallsOfOneClient(t *testing.T) {
	t.Parallel()
	w := newCluster(t, "a")
	began, release := make(chan struct{}, maxClientRequests), make(chan struct{})
	n1 := w.node("n1", func(c *Config) {
		c.Handle = func(context.Context, certs.Identity, byte, []byte) ([]byte, error) {
			began <- struct{}{}
			<-release
			return nil, nil
		}
	})
	c, other := w.client("c1"), w.client("c2")
	var running sync.WaitGroup
	for range maxClientRequests {
		running.Go(func() {
			if _, err := c.Call(testContext(t), "n1", anyMethod, nil); err != nil {
				t.Error(err)
			}
		})
	}
	for range maxClientRequests {
		receive(t, "a handler runs", began)
	}
	_, err := c.Call(testContext(t), "n1", anyMethod, nil)
	wantRemote(t, err, CodeRefused, fmt.Sprint(maxClientRequests))
	close(release)
	_, err = other.Call(testContext(t), "n1", anyMethod, nil) // never full
	testkit.Must(t, err)
	running.Wait()
	testkit.Await(t, "all are done", func() bool { return n1.Stats().Served == maxClientRequests+1 })
}

func TestMessageLimit(t *testing.T) {
	t.Parallel()
	w := newSteadyCluster(t, "a")
	var box mailbox
	n1 := w.node("n1", func(c *Config) { c.MaxMessageBytes, c.Receive = 1000, box.receive })
	c, n2 := w.client("c1"), w.node("n2")
	_, err := c.Call(testContext(t), "n1", anyMethod, fill(1000))
	testkit.Must(t, err)
	// The other side's limit is lower than ours: it returns an error, and the connection stays.
	_, err = c.Call(testContext(t), "n1", anyMethod, fill(200<<10))
	wantRemote(t, err, CodeDenied, "204800", "1000")
	// Our limit is lower than the answer.
	small := w.client("c2", func(c *Config) { c.MaxMessageBytes = 500 })
	w.node("n3", func(c *Config) {
		c.Handle = func(context.Context, certs.Identity, byte, []byte) ([]byte, error) { return fill(501), nil }
	})
	_, err = small.Call(testContext(t), "n3", anyMethod, nil)
	wantRemote(t, err, CodeFailed, "501", "500")
	// The answer is larger than the node's own limit.
	w.node("n4", func(c *Config) {
		c.MaxMessageBytes = 500
		c.Handle = func(context.Context, certs.Identity, byte, []byte) ([]byte, error) { return fill(501), nil }
	})
	_, err = c.Call(testContext(t), "n4", anyMethod, nil)
	wantRemote(t, err, CodeFailed, "501", "500")
	if n := c.Stats().connected(); n != 2 {
		t.Fatalf("dialled %d times, want the connections to survive", n)
	}
	// For one-way messages, there is no caller to which an error could be returned: the connection
	// ends.
	connect(t, n2, "n1")
	testkit.Must(t, n2.Send("n1", QueueData, fill(1001)))
	testkit.Await(t, "the connection ends", func() bool { return n1.Stats().BadStreams == 1 })
	if box.count() != 0 {
		t.Fatal("the message was received, want it refused")
	}
}

func TestTooManyConnections(t *testing.T) {
	t.Parallel()
	w := newCluster(t, "a")
	n1 := w.node("n1")
	c := w.client("c1")
	n1.stats.accepted.Add(minClients) // simulate that many connections
	ctx, cancel := context.WithTimeout(context.Background(), 100*time.Millisecond)
	defer cancel()
	if _, err := c.Call(ctx, "n1", anyMethod, nil); !errors.Is(err, ErrNotSent) || errors.Is(err, ErrIdentity) {
		t.Fatalf("got %v, want ErrNotSent", err)
	}
	n2 := w.node("n2")
	connect(t, n2, "n1") // clients cannot lock out a node
	testkit.Must(t, n2.Close())
	n1.stats.accepted.Add(-minClients)
	testkit.Await(t, "a call succeeds", func() bool { // an attempt in progress may have been partly refused
		_, err := c.Call(testContext(t), "n1", anyMethod, nil)
		return err == nil
	})
	testkit.Await(t, "one connection is counted", func() bool { return n1.Stats().Accepted == 1 })
}

// openRawStream dials as a client that opens one call stream and leaves the rest to the test.
func openRawStream(t *testing.T, w *testCluster, to *Transport) (session, stream) {
	t.Helper()
	creds := w.credentials("c1", certs.RoleClient)
	caller, err := dialRaw(t, to, creds.ClientTLS([]string{protoClient}, ""))
	testkit.Must(t, err)
	s, err := caller.openStream(testContext(t))
	testkit.Must(t, err)
	_, err = s.Write(appendCluster(streamRequests.hello(), 0))
	testkit.Must(t, err)
	return caller, s
}

func TestClientThatDoesNotReadHurtsOnlyItself(t *testing.T) {
	t.Parallel()
	w := newCluster(t, "a")
	answer := fill(1 << 20)
	n1 := w.node("n1", func(c *Config) {
		c.Handle = func(context.Context, certs.Identity, byte, []byte) ([]byte, error) { return answer, nil }
	})
	caller, s := openRawStream(t, w, n1)
	const calls = 100 // more than its windows and the stream's queue can hold
	for i := range uint64(calls) {
		_, err := s.Write(header{kind: frameRequest, id: i}.append(nil))
		testkit.Must(t, err)
	}
	testkit.Await(t, "its unread answers count", func() bool { return n1.Stats().InflightBytes > requestQueueBytes })
	_, err := w.client("c2").Call(testContext(t), "n1", anyMethod, nil)
	testkit.Must(t, err)
	caller.end(codeClosed, "")
	testkit.Await(t, "its answers are let go", func() bool { return n1.Stats().InflightBytes == 0 })
}

func TestBadFramesEndTheConnection(t *testing.T) {
	t.Parallel()
	w := newCluster(t, "a")
	n1 := w.node("n1")
	for what, test := range map[string]struct {
		bytes []byte
		words string
	}{
		"unknown kind": {header{kind: 9}.append(nil), "frame kind 9"},
		"an answer":    {header{kind: frameResponse}.append(nil), "kind 2 on a stream"},
		"huge frame": {
			header{kind: frameRequest, length: maxFrameBytes + 1, total: 1 << 30}.append(nil), "want at most 262144"},
		"same id twice": {
			append(header{kind: frameRequest, length: 1, total: 2, id: 5}.append(nil),
				append([]byte("x"), header{kind: frameRequest, length: 1, total: 2, id: 5}.append(nil)...)...),
			"message 5 begins twice"},
	} {
		caller, s := openRawStream(t, w, n1)
		_, err := s.Write(test.bytes)
		testkit.Must(t, err)
		wantBadFrame(t, caller, "bad frame", test.words)
		testkit.Await(t, what+" leaves nothing behind", func() bool { return n1.Stats().InflightBytes == 0 })
	}
}

// Unsent answers count in their own budget, and stop requests only when they exceed it by far.
func TestAnswersWithABudgetOfTheirOwn(t *testing.T) {
	answers := &memory.Budget{MaxBytes: 100}
	const requestBytes, largestAnswer = 1000, 50
	g := newGate(requestBytes, answers, largestAnswer)
	for _, c := range []struct {
		more     int64
		admitted bool
	}{{250, true}, {1, false}} {
		g.answers.Charge(c.more)
		if g.reserve(&g.bytes, 1) != c.admitted {
			t.Errorf("with %d bytes of answers, a request is admitted: %v", answers.Used(), !c.admitted)
		}
	}
}
