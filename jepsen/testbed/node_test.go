//go:build linux

package testbed

import (
	"os/exec"
	"testing"

	"github.com/manykv/manykv/internal/testkit"
)

// Faults ask with Gone(0) whether a node has stopped.
func TestExitedProcessIsGoneWithoutWaiting(t *testing.T) {
	p := &Process{Command: func() *exec.Cmd { return exec.Command("true") }}
	testkit.Must(t, p.Start())
	<-p.child.exited
	for range 100 {
		if !p.Gone(0) {
			t.Fatal("a process that has exited is not gone")
		}
	}
}
