package httpapi

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/internal/records"
	"github.com/manykv/manykv/internal/resend"
	"github.com/manykv/manykv/kv"
)

// The pairs of a set-many may have conditions: their own versions, or If-None-Match for all of them. A version cannot
// tell which bucket it comes from, so a client that copies pairs has to say that it does not want them checked.

const orIgnoreVersions = "ignore_versions=true ignores the versions"

// versionOf returns the version that an element requires of its key, or nil.
func (c *request) versionOf(e *records.Element) (*uint64, error) {
	version, err := e.Version()
	if version == nil || c.flag(ignoreVersions.name) {
		return nil, err
	}
	return version, nil
}

// refuseVersion returns an error if a deletion would ignore the version of an element.
func (c *request) refuseVersion(e *records.Element) error {
	if !c.operation.deletes {
		return nil
	}
	version, err := c.versionOf(e)
	if version != nil {
		return errors.New("delete-many cannot check versions: :change with delete and if_version does, and " + orIgnoreVersions)
	}
	return err
}

// mayCheckPairs reports whether a request may be a set-many with conditions, without parsing its body.
func (c *request) mayCheckPairs(body []byte) bool {
	if c.operation.role != kv.RoleWrite {
		return false
	}
	setsPairs := slices.Contains(c.operation.params, ifAbsent)
	return setsPairs && (c.onlyIfAbsent() || bytes.Contains(body, []byte(`ersion"`))) // the name may be capitalised
}

// stepKind is the call of the store that a change needs. No call takes all kinds of changes for keys of any slots.
type stepKind int

const (
	stepPlain  stepKind = iota // sets and deletions without a condition
	stepSwap                   // sets with a condition
	stepAbsent                 // expired pairs whose keys must not exist, which takes only a read
	stepDelete                 // one expired pair whose key must have a version
	stepKinds
)

func stepKindOf(c *kv.Change) stepKind {
	switch {
	case !c.Check:
		return stepPlain
	case c.Do == kv.ChangeSet:
		return stepSwap
	case c.Version == 0:
		return stepAbsent
	}
	return stepDelete
}

// step has the positions of the changes that one call makes.
type step struct {
	kind      stepKind
	positions []int
}

// stepsOf divides a batch into few steps, which keep the changes of each key in order.
func stepsOf(batch []kv.Change) (steps []step) {
	// Both count steps from 1.
	var lastOfKind [stepKinds]int
	lastOfKey := make(map[string]int, len(batch))
	for i := range batch {
		kind := stepKindOf(&batch[i])
		if lastOfKind[kind] == 0 || lastOfKind[kind] < lastOfKey[batch[i].Key] || kind == stepDelete {
			steps = append(steps, step{kind: kind})
			lastOfKind[kind] = len(steps)
		}
		n := lastOfKind[kind]
		steps[n-1].positions = append(steps[n-1].positions, i)
		lastOfKey[batch[i].Key] = n
	}
	return steps
}

// writeChecked writes a batch with conditions. It fails if any of them does, so that status 200 means that all pairs are written.
func (u *upload) writeChecked(batch []kv.Change) error {
	steps := stepsOf(batch)
	writes := slices.DeleteFunc(slices.Clone(steps), func(s step) bool { return s.kind == stepAbsent })
	if u.c.attempt != nil && len(writes) > 1 {
		return fmt.Errorf("%w: with an %s, either no pair may have a version, or all must have one and none may have expired; %s",
			kv.ErrInvalid, idempotencyHeader, orIgnoreVersions)
	}

	outcomes := slices.Repeat([]kv.Outcome{kv.OutcomeNotApplied}, len(batch))
	for n, s := range steps {
		made, err := u.takeStep(s.kind, resend.Pick(batch, s.positions))
		if failed := outcomesOf(err, len(s.positions)); failed != nil {
			cause, _ := errors.AsType[*kv.BatchError](err)
			made, err = failed, cause.Err
		}
		if made == nil && n == 0 { // nothing was sent
			return err
		}
		for i, outcome := range made {
			outcomes[s.positions[i]] = outcome
		}
		if err != nil {
			return &kv.BatchError{Op: "set-many", Outcomes: outcomes, Err: err}
		}
	}
	if !slices.Contains(outcomes, kv.OutcomeNotApplied) {
		return nil
	}

	detail := "the keys in failed have changed since their pairs were read, or the pairs come from another bucket; " + orIgnoreVersions
	if u.c.onlyIfAbsent() {
		detail = "the keys in failed already exist"
	}
	return &kv.BatchError{Op: "set-many", Outcomes: outcomes, Err: newProblem(http.StatusPreconditionFailed, "conflict", "%s", detail)}
}

// takeStep makes changes of one kind. Those whose conditions fail are not applied, which is no error.
func (u *upload) takeStep(kind stepKind, changes []kv.Change) ([]kv.Outcome, error) {
	outcomes := slices.Repeat([]kv.Outcome{kv.OutcomeApplied}, len(changes))
	conflict := func(i int) { outcomes[i] = kv.OutcomeNotApplied }

	var err error
	switch kind {
	case stepSwap:
		err = u.swap(changes, conflict)
	case stepAbsent:
		err = u.checkAbsent(changes, conflict)
	case stepDelete:
		err = u.deleteChecked(changes, conflict)
		if errors.Is(err, kv.ErrUnknown) {
			return []kv.Outcome{kv.OutcomeUnknown}, err
		}
	default:
		err = u.set(changes)
	}
	if err != nil {
		return nil, err
	}
	return outcomes, nil
}

func (u *upload) swap(changes []kv.Change, conflict func(i int)) error {
	var results []kv.SwapResult
	err := u.c.inBucket(func(ctx context.Context, bucket uint64) (err error) {
		results, err = u.c.updates().CompareAndSwapMany(ctx, bucket, changes)
		return err
	})
	for i := range results {
		if results[i].Err != nil {
			conflict(i)
		}
	}
	u.c.countChanges(changes, err)
	return err
}

func (u *upload) checkAbsent(changes []kv.Change, conflict func(i int)) error {
	keys := make([]string, len(changes))
	for i := range changes {
		keys[i] = changes[i].Key
	}

	return u.c.inBucket(func(ctx context.Context, bucket uint64) error {
		states, err := u.c.reads().States(ctx, bucket, keys, coordinator.WithVersion, nil)
		if err != nil {
			return err
		}
		for i := range states {
			if states[i].Version != 0 {
				conflict(i)
			}
		}
		return nil
	})
}

// deleteChecked makes a single change.
func (u *upload) deleteChecked(changes []kv.Change, conflict func(i int)) error {
	err := u.c.inBucket(func(ctx context.Context, bucket uint64) error {
		_, err := u.c.changes().Change(ctx, bucket, changes)
		if errors.Is(err, kv.ErrConflict) {
			conflict(0)
			return nil
		}
		return err
	})
	u.c.countChanges(changes, err)
	return err
}
