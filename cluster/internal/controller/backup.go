package controller

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/fsm/catalogue"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/transport/certs"
)

// ServeBackup serves the part of a backup or a restore that concerns the catalogue.
func (c *Controller) ServeBackup(ctx context.Context, from certs.Identity, q *wire.BackupRequest) (*wire.BackupAnswer, error) {
	if q.Op == wire.BackupCatalogue {
		if q.AgeSeconds > 0 {
			c.restorable.Store(new(time.Now().Add(-time.Duration(q.AgeSeconds) * time.Second)))
		}
		a, err := c.backUp(ctx, q.Scan&wire.KnowsOrder != 0, q.From)
		if q.Scan&wire.KnowsQuotas == 0 { // the caller could not decode them
			for i := range a.Buckets {
				a.Buckets[i].Quota = 0
			}
		}
		return a, err
	}
	return &wire.BackupAnswer{}, c.restoreUsers(ctx, from, q.Users)
}

// BackupAge returns the age of the latest restorable moment that a continuous backup has reported to this node, or 0.
func (c *Controller) BackupAge() time.Duration {
	if at := c.restorable.Load(); at != nil {
		return time.Since(*at)
	}
	return 0
}

// backUp returns the buckets and the users, unless the catalogue's index is the one that the caller knows.
func (c *Controller) backUp(ctx context.Context, withOrder bool, known string) (*wire.BackupAnswer, error) {
	a := &wire.BackupAnswer{}
	return a, c.Confirmed(ctx, func() error {
		a.Index = c.cfg.Catalogue.Position().Index // first, so that the rest is at least as new
		if strconv.FormatUint(a.Index, 10) == known {
			return nil
		}
		a.Scan = c.cfg.Catalogue.Revision()
		quotas, err := c.cfg.Catalogue.Quotas()
		if err != nil {
			return err
		}
		ids, err := c.cfg.Catalogue.BucketIDs()
		for _, name := range slices.Sorted(maps.Keys(ids)) {
			o, err := c.cfg.Catalogue.Order(ids[name])
			if err != nil {
				return err
			}
			a.Buckets = append(a.Buckets, wire.StoredBucket{Name: name, ID: ids[name], Ordered: o.Ordered && withOrder, Quota: quotas[ids[name]]})
		}
		users := c.cfg.Catalogue.Users()
		for _, u := range users.List() {
			a.Users = append(a.Users, wire.StoredUser{Name: u.Name, Digest: users.Account(u.Name).Digest, Grants: u.Grants})
		}
		return err
	})
}

// restoreUsers adds the users of a backup that do not exist yet. Once the first one exists, the
// caller may have no rights any more, so all users come in one request and one log entry adds them.
func (c *Controller) restoreUsers(ctx context.Context, by certs.Identity, users []wire.StoredUser) error {
	if _, err := c.confirmedMap(ctx); err != nil {
		return err
	}
	if err := c.Supports(kv.ChangesVersion); err != nil {
		return err
	}
	defer c.announceUsers(ctx)
	known := c.cfg.Catalogue.Users()
	missing := slices.DeleteFunc(slices.Clone(users), func(u wire.StoredUser) bool { return known.Account(u.Name) != nil })
	if len(missing) == 0 {
		return nil
	}
	switch err := c.Supports(kv.AddUsersVersion); {
	case errors.Is(err, coordinator.ErrFormatUnknown):
		return err
	case err != nil:
		return c.addUsersSingly(ctx, by, missing)
	}
	accounts := make(map[string]*catalogue.Account, len(missing))
	for _, u := range missing {
		accounts[u.Name] = &catalogue.Account{Digest: u.Digest, Grants: u.Grants}
	}
	commands, err := catalogue.AddUsersCommands(accounts)
	if err != nil {
		return err
	}
	results, err := c.decideAll(ctx, commands)
	if err != nil {
		return err
	}
	last := results[len(results)-1] // it fails if a piece is missing
	if err := last.Code.Err(last.Detail); err != nil {
		return err
	}
	for i := range missing {
		c.logRestored(&missing[i], by)
	}
	return nil
}

// addUsersSingly adds users to a cluster whose format needs an entry for each. If only the first
// entries are committed, somebody must be able to repeat the restore. So admins of all buckets come
// first, and the caller first among them.
func (c *Controller) addUsersSingly(ctx context.Context, by certs.Identity, users []wire.StoredUser) error {
	rank := func(u wire.StoredUser) int {
		switch {
		case !u.Grants.Allow(kv.RoleAdmin, kv.AllBuckets):
			return 2
		case u.Name != by.Name:
			return 1
		}
		return 0
	}
	slices.SortStableFunc(users, func(a, b wire.StoredUser) int { return rank(a) - rank(b) })
	commands := make([][]byte, len(users))
	for i, u := range users {
		commands[i] = catalogue.AppendAddUser(nil, u.Name, u.Digest, u.Grants)
	}
	results, err := c.decideAll(ctx, commands)
	for i := range results {
		if err := results[i].Code.Err(results[i].Detail); err != nil && !errors.Is(err, kv.ErrExists) {
			return fmt.Errorf("user %q: %w", users[i].Name, err)
		}
		c.logRestored(&users[i], by)
	}
	return err
}

func (c *Controller) logRestored(u *wire.StoredUser, by certs.Identity) {
	c.cfg.Logger.Info("user restored", "user", u.Name, "by", by.String(), "roles", u.Grants)
}
