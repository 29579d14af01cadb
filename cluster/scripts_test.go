package cluster

import (
	"context"
	"fmt"
	"sync"
	"testing"

	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/transport/certs"
)

// scriptsOf holds the scripts of a node by their SHA-1.
type scriptsOf struct {
	mu  sync.Mutex
	all map[string]string
}

func (s *scriptsOf) Script(sha string) []byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	return []byte(s.all[sha])
}

func (s *scriptsOf) ForgetScripts() {
	s.mu.Lock()
	defer s.mu.Unlock()
	clear(s.all)
}

// Nodes find each other's scripts and delete them together. Clients get none.
func TestScriptsAreShared(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c := startCluster(t, 3)
		c.Nodes[1].ShareScripts(&scriptsOf{all: map[string]string{"a": "return 1"}}) // the third node has no gateway
		testkit.Eventually(t, func() string {
			if got := c.Nodes[0].FindScript(t.Context(), "a"); string(got) != "return 1" {
				return fmt.Sprintf("got %q", got) // until the nodes know each other
			}
			return ""
		})
		if got := c.Nodes[0].FindScript(t.Context(), "b"); got != nil {
			t.Errorf("got %q, which no node has", got)
		}
		eve := certs.Identity{Role: certs.RoleClient, Name: "eve"}
		if got, err := c.Nodes[1].handle(context.Background(), eve, peer.MethodScripts, []byte{peer.WireVersion, 1, 'a'}); err == nil {
			t.Errorf("a client got %q", got)
		}
		testkit.Eventually(t, func() string {
			if err := c.Nodes[2].ForgetScripts(t.Context()); err != nil {
				return err.Error()
			}
			return ""
		})
		if got := c.Nodes[0].FindScript(t.Context(), "a"); got != nil {
			t.Errorf("got %q, which was forgotten", got)
		}
	})
}
