package client

import (
	"slices"

	"github.com/manykv/manykv/kv"
)

// prepareChanges returns a caller's changes with the bucket's TTL.
func (b *Bucket) prepareChanges(changes []kv.Change) ([]kv.Change, error) {
	if err := checkTTL(b.ttl); err != nil {
		return nil, err
	}
	for i := range changes {
		if ttl := changes[i].TTL; ttl > 0 { // the coordinator checks the others
			if err := checkTTL(ttl); err != nil {
				return nil, err
			}
		}
	}
	if b.ttl == 0 {
		return changes, nil
	}
	changes = slices.Clone(changes)
	for i := range changes {
		if c := &changes[i]; c.Do == kv.ChangeSet && c.TTL == 0 && c.Deadline == 0 {
			c.TTL = b.ttl
		}
	}
	return changes, nil
}
