package controller

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
)

// All nodes must support a version and be reachable before the first one records it.
func TestOneNodeHoldsTheUpgradeBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3)
		c.nodes["n2"].allowed = 1
		controller, stop := c.founded()
		defer stop()
		held := func(why string) {
			t.Helper()
			time.Sleep(time.Hour)
			if err := controller.upgradeTo(t.Context(), 2); err == nil || !strings.Contains(err.Error(), why) {
				t.Errorf("the upgrade is held back by %v, want %s", err, why)
			}
			c.set(func() {
				c.nodes["n1"].version = c.dir.Identity().Version
				for id, node := range c.nodes {
					if node.version != 1 {
						t.Errorf("%s has noted version %d before all support it", id, node.version)
					}
				}
			})
		}
		held("node n2: its setting cluster_version is 1")
		c.set(func() { c.nodes["n2"].allowed, c.nodes["n3"].silent = 0, true })
		held("node n3: it does not answer")
		c.set(func() { c.nodes["n3"].silent = false })
		time.Sleep(lastCheck + time.Second)
		if got := c.catalogue.Version(); got != kv.NewestVersion {
			t.Errorf("the cluster has version %d, want %d", got, kv.NewestVersion)
		}
	})
}

// A node is added after the others were asked whether they support the next version. The cluster must not upgrade without asking it.
func TestNoNodeJoinsDuringAnUpgrade(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3)
		c.nodes["n2"].allowed = 1
		controller, stop := c.founded()
		defer stop()
		fourth := c.newNode(4)
		fourth.meeting = make(chan struct{})
		epoch := c.catalogue.Map().Epoch
		added, upgraded := make(chan error, 1), make(chan error, 1)
		go func() { added <- controller.addNode(t.Context(), fourth.Addr) }()
		synctest.Wait()
		go func() { upgraded <- controller.commitUpgrade(t.Context(), 2, epoch) }()
		synctest.Wait()
		close(fourth.meeting)
		testkit.Must(t, <-added)
		if err := <-upgraded; !errors.Is(err, kv.ErrConflict) || c.catalogue.Version() != 1 {
			t.Errorf("the upgrade that did not ask n4: %v, version %d; want %v and 1", err, c.catalogue.Version(), kv.ErrConflict)
		}
	})
}
