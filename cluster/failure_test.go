package cluster

import (
	"errors"
	"slices"
	"testing"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
)

// After a failed write Close must not wait for goroutines that may be blocked by the disk.
func TestCloseAfterAFailedWrite(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c := newCluster(t, 1, func(_ int, cfg *Config) { cfg.Join = nil })
		c.Start(0)
		bucket(t, c.Client(c.ClientConfig()), "files")
		n := c.Nodes[0]
		c.Nodes[0] = nil
		hung := make(chan struct{})
		n.control.Go(func() { <-hung }) // a goroutine blocked by the disk
		broken := errors.New("the disk is gone")
		n.failDisk(broken)
		select {
		case <-n.Done():
		default:
			t.Error("a failed write does not stop the node")
		}
		if err := n.Err(); !errors.Is(err, broken) {
			t.Errorf("the node stopped because of %v, want %v", err, broken)
		}
		testkit.Must(t, n.Close(t.Context()))
		close(hung) // a real process would have ended; here the test cleans up
		n.control.Wait()
		testkit.Must(t, n.closeAll())
	})
}

func TestAWriteFailsDuringClose(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c := newCluster(t, 1, func(_ int, cfg *Config) { cfg.Join = nil })
		c.Start(0)
		n := c.Nodes[0]
		c.Nodes[0] = nil
		hung := make(chan struct{})
		defer close(hung)
		n.closers = slices.Insert(n.closers, 0, func() error { // the last one to be called
			n.failDisk(errors.New("the disk is full"))
			<-hung
			return nil
		})
		if n.Close(t.Context()) == nil {
			t.Error("Close does not report the failure")
		}
	})
}
