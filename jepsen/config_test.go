//go:build linux

package jepsen

import (
	"slices"
	"testing"

	"github.com/manykv/manykv/jepsen/fault"
	"github.com/manykv/manykv/jepsen/testbed"
)

// The default run has released versions, and must still have every task.
func TestTasksBesideReleases(t *testing.T) {
	mixed := Config{Setup: testbed.Setup{Nodes: 3}, Releases: []testbed.Program{{Release: "old"}}}
	c, err := mixed.withDefaults()
	if err != nil || !slices.Equal(c.Tasks, TaskNames) || !c.late("ordered") || c.late(pipelinesTask) {
		t.Errorf("got tasks %q and error %v, want all tasks, with ordered after the upgrade and pipelines before it", c.Tasks, err)
	}
	mixed.Faults = []string{fault.Exchange} // no upgrade
	if c, err = mixed.withDefaults(); err != nil || slices.ContainsFunc(c.Tasks, needsNewest) || !slices.Contains(c.Tasks, pipelinesTask) {
		t.Errorf("got tasks %q and error %v, want those that the first formats support", c.Tasks, err)
	}
	mixed.Tasks = []string{"ordered"}
	if _, err = mixed.withDefaults(); err == nil {
		t.Error("a task that could never begin was accepted")
	}
}
