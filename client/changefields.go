package client

import (
	"fmt"
	"slices"

	"github.com/manykv/manykv/kv"
)

// prepareChanges returns a caller's changes with the bucket's TTL. It refuses fields that would have
// no effect. Nodes cannot do that, because such fields are not sent.
func (b *Bucket) prepareChanges(changes []kv.Change) ([]kv.Change, error) {
	if err := kv.CheckTTL(b.ttl); err != nil {
		return nil, err
	}
	for i := range changes {
		if problem := ignoredField(&changes[i]); problem != "" {
			return nil, fmt.Errorf("%w: the change of key %.64q has %s", kv.ErrInvalid, changes[i].Key, problem)
		}
	}
	if b.ttl == 0 {
		return changes, nil
	}
	changes = slices.Clone(changes)
	for i := range changes {
		if c := &changes[i]; c.Do == kv.ChangeSet && c.TTL == 0 {
			c.TTL = b.ttl
		}
	}
	return changes, nil
}

// ignoredField describes what would have no effect in a change, or returns "".
func ignoredField(c *kv.Change) string {
	switch {
	case c.Version != 0 && !c.Check:
		return "a Version, which needs Check"
	case len(c.Value) > 0 && c.Do != kv.ChangeSet:
		return "a Value, which needs Do: kv.ChangeSet"
	case c.Type != kv.TypeString && c.Do != kv.ChangeSet:
		return "a Type, which needs Do: kv.ChangeSet"
	case c.TTL != 0 && c.Do != kv.ChangeSet && c.Do != kv.ChangeTTL:
		return "a TTL, which needs Do: kv.ChangeSet or kv.ChangeTTL"
	case c.Deadline != 0 && c.TTL <= 0:
		return "a Deadline, which needs a TTL"
	case c.Do == kv.ChangeNothing && !c.Check:
		return "neither Do nor Check"
	}
	return ""
}
