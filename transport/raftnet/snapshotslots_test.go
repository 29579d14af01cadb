package raftnet

import (
	"errors"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/transport"
)

// holder acts as Raft, and keeps each snapshot until the test answers.
func holder(g *Group) (began chan raft.RPC) {
	began = make(chan raft.RPC)
	go func() {
		for {
			select {
			case rpc := <-g.Consumer():
				select {
				case began <- rpc:
				case <-g.stop:
					return
				}
			case <-g.stop:
				return
			}
		}
	}()
	return began
}

func yes(rpc raft.RPC) {
	io.Copy(io.Discard, rpc.Reader)
	rpc.Respond(&raft.InstallSnapshotResponse{Success: true}, nil)
}

func TestSnapshotsAreBounded(t *testing.T) {
	inPair(t, func(t *testing.T, p *pair) {
		// A third node, so that n2's limit is reached and not that of n1.
		n3 := p.open(t, "n3")
		defer n3.Close()
		var senders []*Group
		var began []chan raft.RPC
		for shard := uint32(10); shard < 10+snapshotsIn+1; shard++ {
			n := p.n1
			if shard >= 10+snapshotsOut {
				n = n3
			}
			senders = append(senders, n.Group(shard))
			began = append(began, holder(p.n2.Group(shard)))
		}
		done := make(chan error, snapshotsIn)
		send := func(i int) error {
			req := goldenRequest()
			req.RPCHeader = header(nodeOf(senders[i]))
			return senders[i].InstallSnapshot("", server("n2"), req, &raft.InstallSnapshotResponse{}, strings.NewReader("x"))
		}
		var held []raft.RPC
		for i := range snapshotsIn {
			go func() { done <- send(i) }()
			held = append(held, <-began[i])
		}
		if err := send(snapshotsIn); err == nil || !strings.Contains(err.Error(), "busy") {
			t.Errorf("one too many for the node: got %v, want busy", err)
		}
		if got := p.n2.Stats().SnapshotsRefused; got != 1 {
			t.Errorf("counted %d refused, want 1", got)
		}
		for _, rpc := range held {
			yes(rpc)
		}
		for range held {
			if err := <-done; err != nil {
				t.Errorf("held: %v", err)
			}
		}
		go func() { yes(<-began[snapshotsIn]) }()
		if err := send(snapshotsIn); err != nil {
			t.Errorf("the refused one, again: %v", err)
		}
	})
}

func nodeOf(g *Group) string {
	node, _ := Node(g.LocalAddr())
	return node
}

func TestOneSnapshotOfAReplicaAtATime(t *testing.T) {
	inPair(t, func(t *testing.T, p *pair) {
		began := holder(p.g2)
		done := make(chan error, 1)
		go func() {
			_, err := p.install(strings.NewReader("first"))
			done <- err
		}()
		rpc := <-began
		if _, err := p.install(strings.NewReader("second")); err == nil || !strings.Contains(err.Error(), "another snapshot of shard 1") {
			t.Errorf("got %v, want busy", err)
		}
		yes(rpc)
		if err := <-done; err != nil {
			t.Errorf("the first: %v", err)
		}
		go func() { yes(<-began) }()
		if _, err := p.install(strings.NewReader("third")); err != nil {
			t.Errorf("after the first: %v", err)
		}
	})
}

// Waiting for a slot ends when there is a free slot, the time is up, or the group ends.
func TestSnapshotsWaitForASlot(t *testing.T) {
	inPair(t, func(t *testing.T, p *pair) {
		for range snapshotsOut {
			p.n1.sending <- struct{}{}
		}
		installer(p.g2, func([]byte) {})
		start := time.Now()
		_, err := p.install(strings.NewReader("x"))
		if took := time.Since(start); err == nil || !strings.Contains(err.Error(), "busy") || took != snapshotSlotTimeout {
			t.Errorf("got %v after %v, want busy after %v", err, took, snapshotSlotTimeout)
		}
		time.AfterFunc(snapshotSlotTimeout/2, func() { <-p.n1.sending })
		if _, err := p.install(strings.NewReader("x")); err != nil {
			t.Errorf("with a slot in time: %v", err)
		}
		p.n1.sending <- struct{}{}
		time.AfterFunc(time.Second, func() { p.g1.Close() })
		start = time.Now()
		_, err = p.install(strings.NewReader("x"))
		if took := time.Since(start); !errors.Is(err, raft.ErrTransportShutdown) || took != time.Second {
			t.Errorf("closed meanwhile: got %v after %v, want %v after 1s", err, took, raft.ErrTransportShutdown)
		}
	})
}

func TestUnreachableFollowerTakesNoSlot(t *testing.T) {
	inPair(t, func(t *testing.T, p *pair) {
		p.isolate("n2", cut)
		done := make(chan error, 2*snapshotsOut)
		start := time.Now()
		for range cap(done) {
			go func() {
				_, err := p.install(strings.NewReader("x"))
				done <- err
			}()
		}
		synctest.Wait()
		if got := len(p.n1.sending); got != 0 {
			t.Errorf("%d slots are taken, want none", got)
		}
		for range cap(done) {
			if err := <-done; !errors.Is(err, transport.ErrNotSent) {
				t.Errorf("got %v, want %v", err, transport.ErrNotSent)
			}
		}
		if took := time.Since(start); took != snapshotDialTimeout {
			t.Errorf("gave up after %v, want %v", took, snapshotDialTimeout)
		}
		if _, err := p.g1.dialSnapshot("anything"); err == nil {
			t.Error("no server address: got no error, want one")
		}
	})
}

func TestSilentFollowerEndsTheWait(t *testing.T) {
	inPair(t, func(t *testing.T, p *pair) {
		began := holder(p.g2)
		go func() { io.Copy(io.Discard, (<-began).Reader) }() // and no answer
		start := time.Now()
		_, err := p.install(strings.NewReader("x"))
		if took := time.Since(start); err == nil || took != snapshotTimeout {
			t.Errorf("got %v after %v, want an error after %v", err, took, snapshotTimeout)
		}
	})
}
