package controller

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
)

// proposals is a replica of the meta group that reports when it has applied a proposal.
type proposals struct {
	*testCluster
	applied func()
}

func (p proposals) Propose(ctx context.Context, commands [][]byte) ([]wire.Result, error) {
	defer p.applied()
	return p.testCluster.Propose(ctx, commands)
}

func TestAClusterBeginsWithTheVersionThatAllFoundersSupport(t *testing.T) {
	for name, test := range map[string]struct {
		allowed int
		silent  bool
		want    []int
	}{
		"all are new":     {want: []int{codec.NewestVersion}},
		"one is pinned":   {allowed: codec.OldestVersion, want: []int{codec.OldestVersion, codec.NewestVersion}},
		"one is far back": {allowed: codec.FirstVersion, want: []int{codec.OldestVersion, codec.NewestVersion}},
		"one is down":     {silent: true, want: []int{codec.OldestVersion, codec.NewestVersion}},
	} {
		synctest.Test(t, func(t *testing.T) {
			c := startCluster(t, 3)
			n2 := c.nodes["n2"]
			n2.allowed, n2.silent = test.allowed, test.silent
			var versions []int
			meta := &proposals{c, func() { c.set(func() { versions = append(versions, c.catalogue.Version()) }) }}
			cfg := c.config()
			cfg.Replicas = fixedReplica{meta}
			_, stop := c.runWith(cfg)
			time.Sleep(time.Minute)
			if got := c.dir.Identity().Version; got != test.want[0] {
				t.Errorf("%s: n1 has recorded version %d, want %d", name, got, test.want[0])
			}
			c.set(func() { n2.allowed, n2.silent = 0, false })
			time.Sleep(time.Minute)
			stop()
			if got := slices.Compact(versions); !slices.Equal(got, test.want) {
				t.Errorf("%s: the cluster had the versions %v, want %v", name, got, test.want)
			}
		})
	}
}

// All nodes must support a version and be reachable before the first one records it.
func TestOneNodeHoldsTheUpgradeBack(t *testing.T) {
	testkit.SkipIfShort(t)
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3)
		c.nodes["n2"].allowed = codec.OldestVersion
		controller, stop := c.founded()
		defer stop()
		held := func(why string) {
			t.Helper()
			time.Sleep(time.Hour)
			if err := controller.upgrade(t.Context()); err == nil || !strings.Contains(err.Error(), why) {
				t.Errorf("the upgrade is held back by %v, want %s", err, why)
			}
			c.set(func() {
				c.nodes["n1"].version = c.dir.Identity().Version
				for id, node := range c.nodes {
					if node.version != codec.OldestVersion {
						t.Errorf("%s has noted version %d before all support it", id, node.version)
					}
				}
			})
		}
		held("node n2: its setting cluster_version is ")
		c.set(func() { c.nodes["n2"].allowed, c.nodes["n3"].silent = 0, true })
		held("node n3: it does not answer")
		c.set(func() { c.nodes["n3"].silent = false })
		time.Sleep(lastCheck + time.Second)
		if got := c.catalogue.Version(); got != codec.NewestVersion {
			t.Errorf("the cluster has version %d, want %d", got, codec.NewestVersion)
		}
	})
}

// A node is added after the others were asked whether they support the next version. The cluster must not upgrade without asking it.
func TestNoNodeJoinsDuringAnUpgrade(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3)
		c.nodes["n2"].allowed = codec.OldestVersion
		controller, stop := c.founded()
		defer stop()
		fourth := c.newNode(4)
		fourth.meeting = make(chan struct{})
		epoch := c.catalogue.Map().Epoch
		added, upgraded := make(chan error, 1), make(chan error, 1)
		go func() { added <- controller.addNode(t.Context(), fourth.Addr) }()
		synctest.Wait()
		go func() { upgraded <- controller.commitUpgrade(t.Context(), codec.NewestVersion, epoch) }()
		synctest.Wait()
		close(fourth.meeting)
		testkit.Must(t, <-added)
		if err := <-upgraded; !errors.Is(err, kv.ErrConflict) || c.catalogue.Version() != codec.OldestVersion {
			t.Errorf("the upgrade that did not ask n4: %v, version %d; want %v and no upgrade", err, c.catalogue.Version(), kv.ErrConflict)
		}
	})
}
