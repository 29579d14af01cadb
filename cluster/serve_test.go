package cluster

import (
	"context"
	"strings"
	"testing"
)

func TestOnlyAStartingNodeSaysSo(t *testing.T) {
	n := &Node{opened: make(chan struct{})}
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	if err := n.awaitOpen(ended); err == nil || !strings.Contains(err.Error(), "is starting") {
		t.Errorf("a starting node answered %v", err)
	}
	close(n.opened)
	for range 100 { // a select chooses at random
		if err := n.awaitOpen(ended); err == nil || !strings.Contains(err.Error(), "the call ended") {
			t.Fatalf("an open node answered %v to a call that has ended", err)
		}
	}
	if err := n.awaitOpen(t.Context()); err != nil {
		t.Errorf("an open node answered %v", err)
	}
}
