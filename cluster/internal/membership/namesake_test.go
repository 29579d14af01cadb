package membership

import (
	"strings"
	"testing"

	"github.com/manykv/manykv/sharding"
)

// joinAll makes a node ask all others.
func joinAll(cfg *Config) { cfg.Join = []string{"all:7070"} }

// namesake starts a node with an empty directory at at(9), under the name of another one.
func (all *nodes) namesake(id sharding.NodeID, change func(*Config)) *node {
	n := &node{all: all, id: id}
	all.start(n, all.t.TempDir(), at(9), change)
	all.byAt[at(9)] = n
	return n
}

func TestFoundersWithOneCertificate(t *testing.T) {
	all := newNodes(t)
	for _, n := range []*node{all.open(1, joinAll), all.open(2, joinAll), all.open(3, joinAll), all.namesake("n1", joinAll)} {
		missing, err := n.formOnce(t.Context(), newSearch(n.Member))
		if err != nil || missing == nil || n.cfg.Dir.Identity().Promise != nil {
			t.Fatalf("%s: got %v, %v, want it to wait without a promise", n.id, missing, err)
		}
		for _, want := range []string{"both have the certificate of n1", at(1), at(9)} {
			if !strings.Contains(missing.Reason, want) {
				t.Errorf("%s: got %q, want %q in it", n.id, missing.Reason, want)
			}
		}
	}
}

func TestFoundersWithTwoAddresses(t *testing.T) {
	all := newNodes(t)
	n1, n2 := all.open(1, joinAll), all.open(2, nil)
	all.open(3, nil)
	all.byAt[at(8)], all.byAt[at(9)] = n1, n2
	if missing, err := n1.formOnce(t.Context(), newSearch(n1.Member)); missing != nil || err != nil {
		t.Errorf("got %v, %v, want a cluster", missing, err)
	}
}

// Advice to replace the member would cost it its data.
func TestJoinWithTheCertificateOfAMember(t *testing.T) {
	for name, change := range map[string]func(*Config){
		"it joins all nodes":    nil,
		"it joins another node": func(cfg *Config) { cfg.Join = []string{at(1)} },
		"it may replace itself": func(cfg *Config) { cfg.AutoReplace = true },
	} {
		all := newNodes(t)
		n1, n2, n3 := all.open(1, nil), all.open(2, nil), all.open(3, nil)
		founded(t, 1, n1, n2, n3)
		n := all.namesake("n3", change)
		missing, err := n.formOnce(t.Context(), newSearch(n.Member))
		if want := nameTaken(n3.self().Node()); err != nil || missing == nil || missing.Reason != want {
			t.Errorf("%s: got %v, %v, want %q", name, missing, err, want)
		}
		if len(n1.asked) > 0 {
			t.Errorf("%s: it asked for %v", name, n1.asked)
		}
	}
}
