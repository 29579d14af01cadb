package controller

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/manykv/manykv/cluster/internal/datadir"
	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/fsm/catalogue"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/testkit"
)

// foundAt gives the catalogue and n1's directory what an older program has left there.
func (c *testCluster) foundAt(version int) {
	for _, command := range [][]byte{catalogue.AppendInit(nil, c.first), catalogue.AppendRise(nil, version, c.first.Epoch)} {
		c.applied++
		testkit.Must(c.t, c.catalogue.Apply([]fsm.Entry{{Index: c.applied, Term: 1, Command: command}})[0].Err)
	}
	c.record(version, version)
}

func (c *testCluster) record(noted, risen int) {
	testkit.Must(c.t, c.dir.Update(func(id *datadir.Identity) error {
		id.Version, id.Risen = noted, risen
		return nil
	}))
}

func TestTheLastMigrationLeadsToTheOldestVersion(t *testing.T) {
	if got := migrations[len(migrations)-1].version; got != codec.OldestVersion {
		t.Errorf("got %d, want %d", got, codec.OldestVersion)
	}
}

func TestALeaderMigratesWithoutAskingTheOtherNodes(t *testing.T) {
	for version := codec.FirstVersion; version < codec.OldestVersion; version += 8 {
		c := startCluster(t, 3)
		c.foundAt(version)
		c.nodes["n3"].silent = true
		controller := new(Controller).Init(c.config())
		if _, err := controller.decide(t.Context(), catalogue.AppendCreateBucket(nil, "b")); !errors.Is(err, peer.ErrNotReady) {
			t.Errorf("a decision at version %d: got %v, want %v", version, err, peer.ErrNotReady)
		}
		testkit.Must(t, controller.Migrate(t.Context(), c.first))
		if id := c.dir.Identity(); !controller.Migrated() || c.catalogue.Version() != codec.OldestVersion || id.Version != codec.OldestVersion {
			t.Errorf("from version %d: the catalogue has %d and the directory %d, want %d", version, c.catalogue.Version(), id.Version, codec.OldestVersion)
		}
	}
}

func TestANodeWithoutAMajorityCanGoBack(t *testing.T) {
	c := startCluster(t, 3)
	c.foundAt(9)
	c.term = 0
	cfg := c.config()
	cfg.Replicas = withoutLeader{c}
	controller := new(Controller).Init(cfg)
	testkit.Must(t, controller.Migrate(t.Context(), c.first))
	if id := c.dir.Identity(); controller.Migrated() || id.Version != 9 {
		t.Errorf("the directory has version %d, want 9", id.Version)
	}
	if got := controller.OldestPeer(); got != codec.NewestVersion {
		t.Errorf("it speaks version %d, with which older programs can connect", got)
	}
	c.record(codec.OldestVersion, 9)
	if got := controller.OldestPeer(); got != codec.OldestVersion {
		t.Errorf("after an upgrade whose commit it has missed, it speaks version %d, want %d", got, codec.OldestVersion)
	}
}

func TestALowPinIsRefusedOnlyForOldData(t *testing.T) {
	for version, refused := range map[int]bool{9: true, codec.OldestVersion: false} {
		c := startCluster(t, 3)
		c.foundAt(version)
		c.allowed = 9
		if err := new(Controller).Init(c.config()).MayMigrate(); (err != nil) != refused || refused && !strings.Contains(err.Error(), "remove the setting") {
			t.Errorf("data of version %d: got %v", version, err)
		}
	}
}

// The first leader has died between the map and the version, and a pin prevents the upgrade that would repair that.
func TestAnInterruptedFoundingIsCompleted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3)
		c.foundAt(codec.FirstVersion)
		c.record(codec.OldestVersion, codec.OldestVersion)
		c.nodes["n2"].allowed = codec.OldestVersion
		_, stop := c.run()
		time.Sleep(time.Minute)
		stop()
		if got := c.catalogue.Version(); got != codec.OldestVersion {
			t.Errorf("got version %d, want %d", got, codec.OldestVersion)
		}
	})
}

type withoutLeader struct{ *testCluster }

func (withoutLeader) HearsMetaLeader() bool { return false }
