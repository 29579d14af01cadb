package coordinator

import (
	"fmt"

	"github.com/manykv/manykv/kv"
)

// checkChanges checks a caller's changes against the limits, and refuses fields that would have no
// effect. The receiving node cannot do that, because such fields are not sent.
func checkChanges(limits kv.Limits, changes []kv.Change) error {
	for i := range changes {
		if problem := ignoredField(&changes[i]); problem != "" {
			return fmt.Errorf("%w: the change of key %.64q has %s", kv.ErrInvalid, changes[i].Key, problem)
		}
	}
	return limits.CheckChanges(changes)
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
