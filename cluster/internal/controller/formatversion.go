package controller

import (
	"fmt"

	"github.com/manykv/manykv/cluster/internal/datadir"
	"github.com/manykv/manykv/cluster/internal/event"
	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/kv"
)

// The cluster's format version, as this node knows it.

// Version returns the cluster's format version.
func (c *Controller) Version() int { return int(c.version.Load()) }

// Supports is the check for everything that needs a format version. It returns an error unless the
// cluster is known to have it. That is kv.ErrInvalid only if this node is a member whose own setting
// prevents the upgrade. Otherwise it is kv.ErrUnavailable, because the upgrade may come at any time.
func (c *Controller) Supports(version int) error {
	got := c.Version()
	if got >= version {
		return nil
	}
	// A node without a map may not be a member. A member records a version before the cluster commits
	// it, and learns of the commit later.
	if c.cfg.Peers.Map() == nil || c.cfg.Dir.Version() >= version {
		return coordinator.ErrFormatUnknown
	}
	class := kv.ErrUnavailable
	if c.cfg.AllowedVersion < version {
		class = kv.ErrInvalid
	}
	return fmt.Errorf("%w: this needs format version %d, the cluster has %d until all its nodes support the newer one", class, version, got)
}

// ServeNoteVersion durably records that the cluster may now have a version, so that older programs
// cannot open this node's directory.
func (c *Controller) ServeNoteVersion(request []byte) error {
	d := peer.NewDecoder(request)
	version := int(d.U8())
	if err := d.Finish(); err != nil {
		return err
	}
	if version > c.cfg.AllowedVersion {
		return fmt.Errorf("this node allows format versions up to %d", c.cfg.AllowedVersion)
	}
	return c.note(version, 0)
}

// AdoptVersion adopts the cluster's version: from now on this node refuses older nodes and writes
// the formats of that version.
func (c *Controller) AdoptVersion(version int) error {
	c.adopting.Lock()
	defer c.adopting.Unlock()
	if version <= c.Version() {
		return nil
	}
	if version > kv.NewestVersion {
		return fmt.Errorf("%w (the cluster has format version %d, this program reads up to %d)", kv.ErrNewer, version, kv.NewestVersion)
	}
	if err := c.note(version, version); err != nil {
		return err
	}
	c.version.Store(int64(version))
	if err := c.cfg.RequirePeers(version); err != nil {
		return err
	}
	c.cfg.Logger.Info("cluster format version upgraded; older programs can no longer join or open its data", "version", version)
	c.cfg.Events.Record(event.Event{Kind: event.FormatUpgrade, Detail: fmt.Sprintf("version=%d", version)})
	return nil
}

// note records the newest version that the cluster may have, and its current version.
func (c *Controller) note(newest, has int) error {
	return c.cfg.Dir.Update(func(id *datadir.Identity) error {
		if id.Version < newest {
			c.cfg.Upgrading(id.Version, newest)
			c.newVersion.Raise() // a node without a catalogue must ask whether the upgrade was committed
		}
		id.Version, id.Risen = max(id.Version, newest), max(id.Risen, has)
		return nil
	})
}
