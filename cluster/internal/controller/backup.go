package controller

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/transport"
)

// ServeBackup serves the part of a backup or a restore that concerns the catalogue.
func (c *Controller) ServeBackup(ctx context.Context, from transport.Identity, q *wire.BackupRequest) (*wire.BackupAnswer, error) {
	if q.Op == wire.BackupCatalogue {
		return c.backUp(ctx, q.Scan&wire.KnowsOrder != 0)
	}
	return &wire.BackupAnswer{}, c.restoreUsers(ctx, from, q.Users)
}

// backUp returns the buckets and the users.
func (c *Controller) backUp(ctx context.Context, withOrder bool) (*wire.BackupAnswer, error) {
	a := &wire.BackupAnswer{}
	return a, c.Confirmed(ctx, func() error {
		ids, err := c.cfg.Catalogue.BucketIDs()
		for _, name := range slices.Sorted(maps.Keys(ids)) {
			o, err := c.cfg.Catalogue.Order(ids[name])
			if err != nil {
				return err
			}
			a.Buckets = append(a.Buckets, wire.StoredBucket{Name: name, ID: ids[name], Ordered: o.Ordered && withOrder})
		}
		users := c.cfg.Catalogue.Users()
		for _, u := range users.List() {
			a.Users = append(a.Users, wire.StoredUser{Name: u.Name, Digest: users.Account(u.Name).Digest, Grants: u.Grants})
		}
		return err
	})
}

// restoreUsers adds the users of a backup that do not exist yet. Once the first one exists, the
// caller may have no rights any more, so all users come in one request and are proposed together,
// an admin of all buckets first.
func (c *Controller) restoreUsers(ctx context.Context, by transport.Identity, users []wire.StoredUser) error {
	if _, err := c.confirmedMap(ctx); err != nil {
		return err
	}
	if err := c.Supports(kv.ChangesVersion); err != nil {
		return err
	}
	known := c.cfg.Catalogue.Users()
	missing := slices.DeleteFunc(slices.Clone(users), func(u wire.StoredUser) bool { return known.Account(u.Name) != nil })
	admin := func(u wire.StoredUser) bool { return u.Grants.Allow(kv.RoleAdmin, kv.AllBuckets) }
	if i := slices.IndexFunc(missing, admin); i > 0 {
		missing[0], missing[i] = missing[i], missing[0]
	}
	commands := make([][]byte, len(missing))
	for i := range missing {
		commands[i] = fsm.AppendAddUser(nil, missing[i].Name, missing[i].Digest, missing[i].Grants)
	}
	results, err := c.decideAll(ctx, commands)
	for i := range results {
		u := &missing[i]
		if err := results[i].Code.Err(results[i].Detail); err != nil && !errors.Is(err, kv.ErrExists) {
			return fmt.Errorf("user %q: %w", u.Name, err)
		}
		c.cfg.Logger.Info("user restored", "user", u.Name, "by", by.String(), "roles", u.Grants)
	}
	return err
}
