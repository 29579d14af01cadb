//go:build linux

package testbed

import (
	"os/exec"
	"testing"
)

// Faults ask with Gone(0) whether a node has stopped.
func TestExitedProcessIsGoneWithoutWaiting(t *testing.T) {
	p := &Process{Command: func() *exec.Cmd { return exec.Command("true") }}
	must(t, p.Start())
	<-p.child.exited
	for range 100 {
		if !p.Gone(0) {
			t.Fatal("a process that has exited is not gone")
		}
	}
}
