package coordinator

import (
	"fmt"

	"github.com/manykv/manykv/kv"
)

// checkChanges is checkFields for changes that are made independently.
func checkChanges(limits kv.Limits, changes []kv.Change) error {
	if hasAbsence(changes) {
		return fmt.Errorf("%w: a change has an Absence, which needs an atomic change", kv.ErrInvalid)
	}
	return checkFields(limits, changes)
}

// checkFields checks a caller's changes against the limits, and refuses fields that would have no
// effect. The receiving node cannot do that, because such fields are not sent.
func checkFields(limits kv.Limits, changes []kv.Change) error {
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
	case c.Absence != 0 && (!c.Check || c.Version != 0):
		return "an Absence, which needs Check and Version 0"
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
