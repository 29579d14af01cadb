//go:build linux

package upgrade

import (
	"context"
	"testing"

	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/jepsen/testbed"
)

// mixedFounders founds clusters in which the first or the last node runs the release.
func (p *pair) mixedFounders(t *testing.T) {
	for _, old := range []int{0, nodes - 1} {
		t.Run(testbed.NodeName(old), func(t *testing.T) {
			p.foundAndDowngrade(t, testbed.Setup{Exceptions: map[int]testbed.Program{old: p.release}})
		})
	}
}

// heldFormat founds a cluster of this version whose cluster_version is the release's format.
func (p *pair) heldFormat(t *testing.T) {
	p.foundAndDowngrade(t, testbed.Setup{ClusterVersion: codec.OldestVersion})
}

// foundAndDowngrade checks that a new cluster gets the release's format and no newer one, and that
// the release can take over the data of a founder of this version.
func (p *pair) foundAndDowngrade(t *testing.T, setup testbed.Setup) {
	setup.Program = p.today
	setup.Dir = t.TempDir()
	setup.Nodes = nodes
	c := formIn(t, setup)
	asking, want := dial(t, c, testbed.AnyNode), codec.OldestVersion
	rise(t, asking, want)
	testkit.Must(t, testbed.Update(c.Nodes[1], p.release, false))
	whole(t, asking)
	ctx, cancel := context.WithTimeout(t.Context(), catchUpTime)
	defer cancel()
	testkit.Must(t, testbed.SameHashes(ctx, asking))
	if got := version(t, asking); got != want {
		t.Errorf("the cluster has format version %d, want %d", got, want)
	}
	testkit.Must(t, c.Stop())
}
