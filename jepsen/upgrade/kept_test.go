//go:build linux

package upgrade

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/kv"
)

// A probe obtains something that a program keeps. After the recovery, use uses it and says what happened.
// The probe owns the files, and the keys of the bucket "kept", that begin with key.
type probe func(s *site, key string) (use func() (outcome string))

// A keptState is a probe with its outcome for each effect. A "|" separates outcomes that depend on timing.
type keptState struct {
	name                                          string
	probe                                         probe
	restored, bucketRestored, rebuilt, rolledBack string
}

// savedState is obtained before the backup or snapshot, so the recovered data includes its writes.
var savedState = []keptState{
	{"saved-retry", keepRetry, "replaced, count 1", "ok, count 1", "ok, count 1", "ok, count 1"},
	{"saved-version", keepVersion, "conflict", "conflict", "ok", "ok"},
	{"saved-etag", keepETag, "status 412", "status 412", "ok", "ok"},
	{"saved-token", keepToken, "invalid", "invalid", "reset", "reset|continues"},
	{"saved-idempotency-key", keepIdempotencyKey, "ok, count 2", "replayed, count 1", "replayed, count 1", "replayed, count 1"},
	{"saved-import", keepImport, "refused", "refused", "refused", "complete"},
}

// lostState is obtained after the backup or snapshot, in the history that the recovery loses.
var lostState = []keptState{
	{"session", keepSession, "ok, count 1", "ok, count 1", "ok, count 1", "ok, count 1"},
	{"retry", keepRetry, "replaced, count 0", "ok, count 0", "ok, count 1", "ok, count 1"},
	// Versions can repeat after a rollback, which is why the manual sends snapshots through `manykv recover`.
	{"version", keepVersion, "conflict", "conflict", "conflict", "conflict|can repeat"},
	{"etag", keepETag, "status 412", "status 412", "status 412", "status 412|can repeat"},
	{"go-cursor", keepGoCursor, "replaced", "no bucket", "complete", "complete"},
	{"http-cursor", keepHTTPCursor, "status 400", "status 400", "complete", "complete"},
	{"redis-cursor", keepRedisCursor, "complete", "complete", "complete", "complete"},
	{"watch", keepWatch, "replaced", "no bucket", "reset", "reset"},
	{"token", keepToken, "invalid", "invalid", "reset", "reset"},
	{"idempotency-key", keepIdempotencyKey, "ok, count 1", "replayed, count 0", "ok, count 1", "ok, count 1"},
	{"redis-cache", keepRedisCache, "dropped", "dropped", "dropped", "dropped"},
	// An import cannot detect a rollback, as its help says.
	{"import", keepImport, "refused", "refused", "refused", "incomplete"},
	{"export", keepExport, "refused", "refused", "complete", "complete"},
}

// keep runs the probes, and returns the checks that follow the recovery.
func (s *site) keep(states []keptState) (checks []func()) {
	for _, k := range states {
		use := k.probe(s, k.name)
		want := []string{restored: k.restored, bucketRestored: k.bucketRestored, rebuilt: k.rebuilt, rolledBack: k.rolledBack}[s.effect]
		checks = append(checks, func() {
			if got := use(); !slices.Contains(strings.Split(want, "|"), got) {
				s.t.Errorf("%s after the recovery: got %q, want %q", k.name, got, want)
			}
		})
	}
	return checks
}

// outcomeOf names an error as the tables do.
func outcomeOf(err error) string {
	var status statusError
	switch {
	case err == nil:
		return "ok"
	case errors.Is(err, client.ErrClusterReplaced):
		return "replaced"
	case errors.Is(err, kv.ErrNoSuchStore):
		return "no bucket"
	case errors.Is(err, kv.ErrConflict):
		return "conflict"
	case errors.Is(err, kv.ErrInvalid):
		return "invalid"
	case errors.As(err, &status):
		return fmt.Sprint("status ", status.code)
	}
	return err.Error()
}
