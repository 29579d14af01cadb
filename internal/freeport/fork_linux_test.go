package freeport

import (
	"net"
	"os/exec"
	"sync"
	"testing"
)

// Tests start processes while other tests take ports.
func TestPortsAreFreeWhileProcessesStart(t *testing.T) {
	var starts sync.WaitGroup
	t.Cleanup(starts.Wait)
	for range 4 {
		starts.Go(func() {
			for t.Context().Err() == nil {
				_ = exec.Command("/nowhere").Run() // fails after the fork
			}
		})
	}
	for range 200 {
		port, err := Row(1)
		if err != nil {
			t.Fatal(err)
		}
		l, err := net.Listen("tcp", addr(port))
		if err != nil {
			t.Fatal(err)
		}
		if err := l.Close(); err != nil {
			t.Fatal(err)
		}
	}
}
