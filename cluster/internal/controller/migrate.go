package controller

import (
	"context"
	"fmt"

	"github.com/manykv/manykv/fsm/catalogue"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/sharding"
)

// Data below codec.OldestVersion cannot be converted offline: a log may end in entries that only an election decides.
// So the meta group commits the migration, and the state machines keep reading every old entry.
//
// Unlike an upgrade (formatupgrade.go), a migration does not ask all nodes. A node with old data speaks only with
// programs that migrate too, so a majority of the meta group can decide for all. The node records nothing until then,
// and can therefore return to its old program.

// migration brings the catalogue from any older format to version. Its command is given the epoch of the current map.
type migration struct {
	version int
	command func(dst []byte, version int, epoch uint64) []byte
}

// migrations are all migrations, oldest first. The last one leads to codec.OldestVersion.
var migrations = []migration{
	{version: 20, command: catalogue.AppendRise},
}

// Migrated reports whether the node knows that its cluster has at least codec.OldestVersion. Until then, it must neither
// open data shards nor serve clients.
func (c *Controller) Migrated() bool { return c.Version() >= codec.OldestVersion }

// MayMigrate returns an error if the data needs a migration that the node's setting forbids.
func (c *Controller) MayMigrate() error {
	if c.Migrated() || c.cfg.AllowedVersion >= codec.OldestVersion {
		return nil
	}
	return fmt.Errorf("cluster_version is %d and the data has format version %d, but this program needs at least %d: "+
		"remove the setting, or start the previous program again", c.cfg.AllowedVersion, c.Version(), codec.OldestVersion)
}

// OldestPeer returns the oldest version of the protocol that this node may speak with others.
func (c *Controller) OldestPeer() int {
	// A node may have recorded an upgrade and missed its commit. Only the previous release can then tell it.
	if !c.Migrated() && c.cfg.Dir.Version() < codec.OldestVersion {
		return codec.NewestVersion
	}
	return max(c.Version(), codec.OldestVersion)
}

// Migrate makes one attempt to migrate the cluster, or to learn that another node has. first is the map with which the
// cluster was founded. An error must stop the node.
func (c *Controller) Migrate(ctx context.Context, first *sharding.Map) error {
	c.prepareCatalogue(ctx, first)
	if version := max(c.cfg.Catalogue.Version(), c.reportedVersion(ctx)); version >= codec.OldestVersion {
		return c.AdoptVersion(version)
	}
	return nil
}

// prepareCatalogue gives the catalogue a map and at least codec.OldestVersion, if this node leads the meta group. The
// caller repeats it. A new cluster may need a migration too, if its first leader died after it had committed the map.
func (c *Controller) prepareCatalogue(ctx context.Context, first *sharding.Map) {
	if !c.leads() || c.cfg.Catalogue.Version() >= codec.OldestVersion {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, c.cfg.Peers.Patience(2*versionTimeout+decideTimeout))
	defer cancel()
	// The catalogue is also empty or old while the log is replayed.
	err := c.Confirmed(ctx, func() error { return nil })
	switch m := c.cfg.Catalogue.Map(); {
	case err != nil:
	case m == nil:
		err = c.foundCluster(ctx, first)
	default:
		_, err = c.propose(ctx, migrationsFrom(c.cfg.Catalogue.Version(), m.Epoch))
	}
	if err != nil {
		c.cfg.Logger.Debug("the catalogue is not ready yet", "error", err)
	}
}

// migrationsFrom returns the commands that bring a catalogue from a version to codec.OldestVersion.
func migrationsFrom(version int, epoch uint64) (commands [][]byte) {
	for _, m := range migrations {
		if m.version > version {
			commands = append(commands, m.command(nil, m.version, epoch))
		}
	}
	return commands
}
