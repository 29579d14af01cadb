package cluster

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"testing"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/transport/certtest"
	"github.com/manykv/manykv/transport/pki"
)

// A node with another gossip key founds the cluster with the others and serves requests, but gossip
// considers it dead. The log and the status must say so, until the key is corrected.
func TestANodeWithAnotherGossipKeySaysSo(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c := newCluster(t, 2, func(i int, cfg *Config) {
			if i == 1 {
				other := filepath.Join(t.TempDir(), "other")
				testkit.Must(t, pki.NewGossipKey(other))
				cfg.GossipKeyFile = filepath.Join(other, "gossip.key")
			}
		})
		c.Start(0)
		c.Start(1)
		c.awaitLogged(1, "gossip key mismatch", c.Configs[1].GossipKeyFile)
		awaitMismatches := func(want string) {
			testkit.Eventually(t, func() string {
				if got := fmt.Sprint(c.Nodes[0].Status().GossipKeyMismatches, c.Nodes[1].Status().GossipKeyMismatches); got != want {
					return fmt.Sprintf("the nodes report other keys on %s, want %s", got, want)
				}
				return ""
			})
		}
		awaitMismatches("[n2] [n1]")

		key, err := os.ReadFile(c.Configs[0].GossipKeyFile)
		testkit.Must(t, err)
		certtest.Replace(t, map[string]string{c.Configs[1].GossipKeyFile: string(key)})
		testkit.Must(t, c.Nodes[1].RenewCertificates())
		awaitMismatches("[] []")
	})
}

// TestGossipKeyIsChanged changes the key in steps. In each, the nodes reload their files one after
// the other, and can reach each other throughout.
func TestGossipKeyIsChanged(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c := newCluster(t, 2, nil)
		c.Start(0)
		c.Start(1)
		bucket(t, c.Client(c.ClientConfig()), "b")
		file := c.cert("gossip.key")
		old, err := os.ReadFile(file)
		testkit.Must(t, err)
		dir := t.TempDir()
		testkit.Must(t, pki.NewGossipKey(dir))
		next, err := os.ReadFile(filepath.Join(dir, "gossip.key"))
		testkit.Must(t, err)
		for step, text := range []string{string(old) + string(next), string(next) + string(old), string(next)} {
			certtest.Replace(t, map[string]string{file: text})
			for _, renewed := range c.Nodes {
				testkit.Must(t, renewed.RenewCertificates())
				for i, n := range c.Nodes {
					peer := c.Nodes[1-i]
					addr, err := net.ResolveUDPAddr("udp", peer.cfg.Listen)
					testkit.Must(t, err)
					list := n.gossip.List()
					_, err = list.Ping(string(peer.self.Name), addr)
					if _, joinErr := list.Join([]string{peer.cfg.Listen}); err != nil || joinErr != nil {
						t.Errorf("step %d, %s has read its file: %s reaches %s: %v, %v", step, renewed.self.Name, n.self.Name, peer.self.Name, err, joinErr)
					}
				}
			}
		}
		for _, n := range c.Nodes {
			if s := n.trans.Stats(); s.ForgedPackets > 0 {
				t.Errorf("%s has refused %d packets", n.self.Name, s.ForgedPackets)
			}
		}
		c.awaitLogged(0, "gossip keys renewed\" keys=2", "gossip keys renewed\" keys=1")
	})
}
