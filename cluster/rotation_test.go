package cluster

import (
	flags "flag"
	"fmt"
	"testing"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/transport"
	"github.com/manykv/manykv/transport/certtest"
)

// generations is how often the certificates are replaced. `make test-certificates` sets a larger
// number.
var generations = flags.Int("generations", 6, "generations of certificates")

const (
	// shortLife is how long the first certificates of a CA are valid on a machine that replaces them fast enough.
	// They are replaced at once, so that a stall is unlikely to let them expire, and expire before the next CA.
	shortLife = 8 * time.Second
	// caEvery is the number of generations after which the CA changes. Until then, connections
	// outlive the certificates with which they were made.
	caEvery = 5
)

// TestGenerationsOfCertificates replaces certificates and CAs under load. After each step, it makes
// new connections of every kind; none is refused, and no call fails.
func TestGenerationsOfCertificates(t *testing.T) {
	testkit.Slow(t)
	if raceDetector {
		t.Skip("certificates expire sooner than it can replace them")
	}
	t.Parallel()
	for _, carrier := range []transport.Carrier{transport.CarrierTCP, transport.CarrierQUIC} {
		t.Run(string(carrier), func(t *testing.T) {
			t.Parallel()
			c := newCluster(t, 3, func(_ int, cfg *Config) { cfg.Carrier = string(carrier) })
			newCA := func() *certtest.CA { return certtest.NewCA(t, "CA", time.Now().AddDate(1, 0, 0)) }
			ca := newCA()
			c.certify(ca, time.Hour, ca)
			c.startAll()
			cfg := c.ClientConfig()
			cfg.Carrier = string(carrier)
			cl := c.Client(cfg)
			writing := keepWriting(t, bucket(t, cl, "b"))
			replace := func(next *certtest.CA, life time.Duration) {
				for _, step := range []func(){
					func() { c.trust(ca, next) },
					func() { c.certify(next, life, ca, next) },
					func() { c.trust(next) },
				} {
					step()
					c.renew(cl)
					c.reconnect(cfg)
				}
				ca = next
			}
			began := time.Now()
			replace(newCA(), time.Hour)
			life := max(shortLife, 10*time.Since(began))
			rounds := *generations
			if life > time.Minute { // so busy a machine would need an hour for all
				rounds = min(rounds, 2)
			}
			for generation := range rounds {
				if generation%caEvery == 0 {
					replace(newCA(), life)
					continue
				}
				replace(ca, time.Hour)
				if generation < rounds-1 {
					time.Sleep(life / (caEvery - 1))
				}
			}
			c.nothingRefused()

			// Everything changes in one step: connections may be refused at first, but no call
			// fails.
			ca = newCA()
			c.certify(ca, time.Hour, ca)
			for _, n := range c.Nodes {
				testkit.Must(t, n.RenewCertificates())
				c.reconnect(cfg)
			}
			writing.end(t)
		})
	}
}

// reconnect makes connections of every kind.
func (c *testCluster) reconnect(cfg client.Config) {
	c.t.Helper()
	cl, err := client.Open(c.t.Context(), cfg)
	testkit.Must(c.t, err)
	_, err = cl.Bucket(c.t.Context(), "b")
	testkit.Must(c.t, err)
	testkit.Must(c.t, cl.Close())
	for i, n := range c.Nodes {
		peer := c.Nodes[(i+1)%len(c.Nodes)]
		testkit.Eventually(c.t, func() string { // an attempt may time out; nothingRefused finds refusals
			if _, err := n.gossip.List().Join([]string{peer.cfg.Listen}); err != nil {
				return fmt.Sprintf("gossip from %s to %s: %v", n.self.Name, peer.self.Name, err)
			}
			bulk, err := n.trans.DialBulk(c.t.Context(), string(peer.self.Name))
			if err != nil {
				return fmt.Sprintf("bulk stream from %s to %s: %v", n.self.Name, peer.self.Name, err)
			}
			testkit.Must(c.t, bulk.Close())
			return ""
		})
	}
}

// nothingRefused fails the test if a node has refused a connection, or was refused.
func (c *testCluster) nothingRefused() {
	c.t.Helper()
	for _, n := range c.Nodes {
		if s := n.trans.Stats(); s.RefusedPeers > 0 {
			c.t.Errorf("%s has seen %d handshakes fail because of a certificate", n.self.Name, s.RefusedPeers)
		}
	}
}
