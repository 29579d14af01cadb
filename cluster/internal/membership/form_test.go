package membership_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/manykv/manykv/cluster/internal/membership"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/transport/certs"
)

// lossy loses a third of a Member's requests, and of their answers.
type lossy struct {
	membership.Network
	mu  sync.Mutex // guards rng
	rng *rand.Rand
}

func (l *lossy) loses() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.rng.IntN(3) == 0
}

func (l *lossy) CallAddr(ctx context.Context, addr string, method byte, request []byte) ([]byte, certs.Identity, error) {
	if !l.loses() {
		if b, from, err := l.Network.CallAddr(ctx, addr, method, request); !l.loses() {
			return b, from, err
		}
	}
	return nil, certs.Identity{}, errLost
}

// TestFoundingWithLostMessages: whichever messages are lost, the nodes found one cluster together.
func TestFoundingWithLostMessages(t *testing.T) {
	testkit.Slow(t)
	for seed := range uint64(30) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			withFounders(t, 3, func(t *testing.T, nodes []*node) {
				for i, n := range nodes {
					n.change = func(cfg *membership.Config) {
						cfg.Network = &lossy{Network: cfg.Network, rng: rand.New(rand.NewPCG(seed, uint64(i)))}
					}
					n.Start()
					time.Sleep(time.Second)
				}
				for _, n := range nodes {
					if got, want := n.awaitFounded(), nodes[0].awaitFounded(); got.Cluster != want.Cluster || len(got.Nodes) != 3 {
						t.Errorf("%s is a member of %v, n1 of %v", n, got, want)
					}
				}
			})
		})
	}
}

// TestWhatIsMissing checks that a node says why there is no cluster yet.
func TestWhatIsMissing(t *testing.T) {
	const shared = "192.0.2.9:7070"
	for _, c := range []struct {
		name   string
		others int
		expect int    // n1's setting; the others expect 3
		addr   string // the address that all advertise; "": their own
		want   string
	}{
		{"it is alone", 0, 3, "", "no other node is here, bootstrap_expect is 3"},
		{"one is away", 1, 3, "", "2 nodes are here, bootstrap_expect is 3: start the others"},
		{"too many are here", 4, 3, "", "too many founders: 5 nodes are here, bootstrap_expect is 3. " +
			"Restart all with bootstrap_expect 5, or all but 3 without it"},
		{"others expect more", 1, 2, "", "node n2 expects 3 nodes, this one 2"},
		{"it founds none", 2, 0, "", "bootstrap_expect is 0"},
		{"two have one address", 1, 3, shared, "both advertise " + shared},
	} {
		t.Run(c.name, func(t *testing.T) {
			withFounders(t, max(3, 1+c.others), func(t *testing.T, nodes []*node) {
				for _, n := range nodes {
					n.Config.BootstrapExpect, n.Config.Advertise = 3, c.addr
				}
				nodes[0].Config.BootstrapExpect = c.expect
				nodes[0].Config.ExpectSetting = "bootstrap_expect"
				start(nodes[:1+c.others]...)
				if nodes[0].wantOutside(c.want).Waiting {
					t.Error("it waits for a cluster to act")
				}
			})
		})
	}
}

// TestGreet: a node that returns tells the others, and stops if its directory belongs to a
// different cluster.
func TestGreet(t *testing.T) {
	testkit.Slow(t)
	withMembers(t, 3, func(t *testing.T, nodes []*node) {
		n1, n3 := nodes[0], nodes[2]
		testkit.Must(t, n1.member.Greet(t.Context()))

		n3.Kill()
		n3.Disk.Wipe()
		n3.Config.BootstrapExpect = 1
		heal := n3.c.Partition(n3.Node)
		n3.Start()
		n3.awaitFounded() // a cluster of its own
		heal()
		began := time.Now()
		testkit.Must(t, n1.member.Greet(t.Context()))
		if took := time.Since(began); took < membership.GreetFor {
			t.Errorf("it stopped searching for n3 after %v", took)
		}
		if n3.member.Yielded() == "" {
			t.Error("n3 has not yielded to its former cluster")
		}
		n3.Kill()
		n3.Config.BootstrapExpect = 0 // so that only Greet can stop it
		testkit.Must(t, os.Remove(filepath.Join(n3.Disk.Dir(), "FENCED")))
		n3.startDoomed()
		n3.wantExit("the data directory belongs to cluster")

		nodes[1].Kill()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		testkit.Must(t, n1.member.Greet(ctx))
		if ctx.Err() == nil || len(n1.Logged("too few nodes of the cluster found")) == 0 {
			t.Error("alone, it stopped searching or said nothing")
		}
	})
}
