//go:build linux

package testbed

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/manykv/manykv/internal/testkit"
)

func TestOnlyAFaultExplainsDamage(t *testing.T) {
	type step func(*Node) error
	report := func(n *Node) error { return n.markLog(`level=ERROR msg="a replica is damaged" shard=1`) }
	fault, wipe := (*Node).ExpectDamage, (*Node).Wipe
	for _, c := range []struct {
		name  string
		steps []step
		fails bool
	}{
		{"no damage", nil, false},
		{"without a fault", []step{report}, true},
		{"before a fault", []step{report, fault}, true},
		{"after a fault", []step{fault, report, wipe}, false},
		{"in a new directory", []step{fault, wipe, report}, true},
	} {
		log, err := os.Create(filepath.Join(t.TempDir(), "n1.log"))
		testkit.Must(t, err)
		node := &Node{Process: &Process{Name: "n1"}, Dir: t.TempDir(), log: log}
		for _, do := range c.steps {
			testkit.Must(t, do(node))
		}
		testkit.Must(t, log.Close())
		if err := (&Cluster{all: []*Node{node}}).UnexpectedDamage(); (err != nil) != c.fails {
			t.Errorf("%s: got %v, want an error: %t", c.name, err, c.fails)
		}
	}
}
