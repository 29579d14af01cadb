package backup

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/kv"
)

// A restore never gives access silently.
//
// The cluster from which a backup was made knows better than the backup: a user, a quota or an
// index that it lacks was removed on purpose, and stays removed. Any other cluster gets the quotas
// and indexes, because an earlier restore may have been interrupted. But if it is in use and has
// users, it may have revoked the others since it was recovered or restored. Roles refer to the names
// of buckets and outlive them, so the restore names those who can use a bucket that it creates.

// users adds the users of the backup that the cluster should have.
func (s *restoreRun) users(ctx context.Context, all []User, o RestoreOptions, done *Restored) error {
	if len(all) == 0 {
		return nil
	}
	there, err := s.to.Catalogue(ctx)
	if err != nil {
		return err
	}
	mayBeRevoked := len(there.Users) > 0 && (s.ownBackup || o.Existing) // without users, everybody has access
	var missing []coordinator.StoredUser
	for _, u := range all {
		switch {
		case slices.ContainsFunc(there.Users, func(other coordinator.StoredUser) bool { return other.Name == u.Name }):
			done.UsersKept = append(done.UsersKept, u.Name)
		case mayBeRevoked && !o.AddUsers:
			done.UsersOmitted = append(done.UsersOmitted, u.Name)
		default:
			missing = append(missing, coordinator.StoredUser(u))
			done.UsersAdded = append(done.UsersAdded, u.Name)
		}
	}
	done.Users = len(missing)
	return s.to.RestoreUsers(ctx, missing)
}

// noteAccess names the users whose roles will cover new buckets. It omits roles for all buckets,
// which surprise nobody.
func (s *restoreRun) noteAccess(ctx context.Context, created []Bucket) {
	if len(created) == 0 {
		return
	}
	names := slices.Sorted(slices.Values(namesOf(created)))
	there, err := s.to.Catalogue(ctx)
	if err != nil {
		s.Note(fmt.Sprintf("warning: existing roles apply to %s, and cannot be listed: %v", abbreviate(names), err))
		return
	}
	var roles []string
	for _, u := range there.Users {
		for _, g := range u.Grants {
			first, _ := slices.BinarySearch(names, strings.TrimSuffix(g.Bucket, kv.AllBuckets))
			if g.Bucket != kv.AllBuckets && first < len(names) && g.Covers(names[first]) {
				roles = append(roles, fmt.Sprintf("%s (%s %s)", u.Name, g.Role, g.Bucket))
			}
		}
	}
	if len(roles) > 0 {
		s.Note("existing roles give access to the restored buckets: " + strings.Join(roles, ", "))
	}
}
