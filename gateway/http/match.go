package httpapi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/kv"
)

// etag returns a version as an ETag.
func etag(version uint64) string {
	return string(append(strconv.AppendUint([]byte{'"'}, version, 10), '"'))
}

// tags is the value of If-Match or If-None-Match (RFC 9110, section 13.1).
type tags struct {
	given    bool
	any      bool     // *: any version
	versions []uint64 // versions that the listed tags name; other tags match nothing
}

// match reports whether a key's version is among the tags; 0: the key does not exist. Weak tags match, too, because
// some proxies make tags weak when they compress responses.
func (t *tags) match(version uint64) bool {
	return version != 0 && (t.any || slices.Contains(t.versions, version))
}

// parseTags parses the lines of a header.
func parseTags(lines []string) (t tags, err error) {
	if len(lines) == 0 {
		return t, nil
	}
	text := strings.Join(lines, ",")
	t.given = true
	if strings.Trim(text, " \t") == "*" {
		t.any = true
		return t, nil
	}
	const separators = " \t,"
	rest := strings.TrimLeft(text, separators)
	if rest == "" {
		return t, fmt.Errorf("%w: the condition has no ETag", kv.ErrInvalid)
	}
	for ; rest != ""; rest = strings.TrimLeft(rest, separators) {
		var tag string
		var ok bool
		tag, rest, ok = cutTag(rest)
		if !ok {
			return t, fmt.Errorf(`%w condition %.40q, want ETags of this key, such as "17", or *`, kv.ErrInvalid, text)
		}
		// No key has version 0, which in a kv.Change means that the key must not exist.
		if version, err := strconv.ParseUint(tag, 10, 64); err == nil && version != 0 && etag(version) == `"`+tag+`"` {
			t.versions = append(t.versions, version)
		}
	}
	return t, nil
}

// cutTag cuts off the first tag of a list. It also accepts a version without quotes.
func cutTag(list string) (tag, rest string, ok bool) {
	if quoted, found := strings.CutPrefix(strings.TrimPrefix(list, "W/"), `"`); found {
		tag, rest, ok = strings.Cut(quoted, `"`)
		ok = ok && !strings.ContainsFunc(tag, func(r rune) bool { return r <= ' ' || r == 0x7f })
	} else {
		rest = strings.TrimLeft(list, "0123456789")
		tag = list[:len(list)-len(rest)]
		ok = tag != ""
	}
	rest = strings.TrimLeft(rest, " \t")
	return tag, rest, ok && (rest == "" || rest[0] == ',')
}

// conditions are a request's preconditions on a key's version.
type conditions struct{ match, none tags }

// hold reports whether a key with this version may be changed.
func (on *conditions) hold(version uint64) bool {
	return (!on.match.given || on.match.match(version)) && !on.none.match(version)
}

// onlyIfAbsent reports whether the request may only create its keys or its bucket.
func (c *request) onlyIfAbsent() bool {
	return c.r.Header[ifAbsent.name] != nil && slices.Contains(c.operation.params, ifAbsent)
}

// knows reports whether the client already has this version of the value. It returns an error if If-Match excludes it.
func (c *request) knows(version uint64) (bool, error) {
	match, err := parseTags(c.r.Header.Values("If-Match"))
	if err != nil {
		return false, err
	}
	if match.given && !match.match(version) {
		return false, newProblem(http.StatusPreconditionFailed, "conflict", "the key has version %d", version)
	}
	none, err := parseTags(c.r.Header.Values("If-None-Match"))
	return err == nil && none.match(version), nil // the value is sent if the condition is invalid
}

// change changes one key if the conditions in the request's headers hold.
func (c *request) change(change kv.Change) (version uint64, err error) {
	match, matchErr := parseTags(c.r.Header.Values("If-Match"))
	none, noneErr := parseTags(c.r.Header.Values("If-None-Match"))
	on := conditions{match, none}
	switch err := cmp.Or(matchErr, noneErr); {
	case err != nil:
		return 0, err
	case on.match.given && on.none.given:
		return 0, fmt.Errorf("%w: got If-Match and If-None-Match, want one of them", kv.ErrInvalid)
	}
	change.Check = on.match.given || on.none.given
	exact := !change.Check || on.none.any
	if !on.match.any && len(on.match.versions) == 1 {
		exact, change.Version = true, on.match.versions[0]
	}
	err = c.inBucket(func(ctx context.Context, bucket uint64) error {
		if exact {
			version, err = c.changes().Change(ctx, bucket, []kv.Change{change})
		} else {
			version, err = c.changeIf(ctx, bucket, change, &on)
		}
		return err
	})
	c.countChanges([]kv.Change{change}, err)
	if change.Check && errors.Is(err, kv.ErrConflict) {
		return 0, newProblem(http.StatusPreconditionFailed, "conflict", "nothing was changed: %v", err)
	}
	return version, err
}

// changeIf changes a key if its current version meets the conditions.
func (c *request) changeIf(ctx context.Context, bucket uint64, change kv.Change, on *conditions) (version uint64, err error) {
	reads := c.h.cfg.Store.Reading(kv.Linearizable, nil)
	for {
		states, err := reads.States(ctx, bucket, []string{change.Key}, coordinator.WithTTL, nil)
		if c.attempt != nil && errors.Is(err, kv.ErrNoSuchStore) { // an earlier attempt may have preceded the deletion
			return c.changeOnce(ctx, bucket, change, on)
		}
		if err != nil {
			return 0, err
		}
		change.Version = states[0].Version
		if c.attempt != nil {
			return c.changeOnce(ctx, bucket, change, on)
		}
		if !on.hold(change.Version) {
			return 0, unmet(change.Version)
		}
		version, err = c.changes().Change(ctx, bucket, []kv.Change{change})
		if !errors.Is(err, kv.ErrConflict) {
			return version, err
		}
		if !wait.For(ctx, rand.N(maxPause)) { // another client was faster
			return 0, fmt.Errorf("%w: other clients kept changing the key; nothing was changed", kv.ErrUnavailable)
		}
	}
}

// changeOnce is changeIf for a request that has only one call. It sends the change even if the conditions fail,
// because an earlier attempt may be the reason: then the shard answers with the first result.
func (c *request) changeOnce(ctx context.Context, bucket uint64, change kv.Change, on *conditions) (version uint64, err error) {
	current := change.Version
	if !on.hold(current) {
		change.Version = math.MaxInt64 // which no key has
	}
	version, err = c.attempt.Change(ctx, bucket, []kv.Change{change})
	if !errors.Is(err, kv.ErrConflict) {
		return version, err
	}
	c.attempt.RequireIntent() // another attempt may read another version
	if !on.hold(current) {
		return 0, unmet(current)
	}
	return 0, newProblem(http.StatusConflict, "conflict", "another client changed the key at the same time, and nothing was changed: try again with a new %s", idempotencyHeader)
}

// unmet returns the error for conditions that a key's version does not meet.
func unmet(version uint64) error {
	if version == 0 {
		return fmt.Errorf("%w: the key does not exist", kv.ErrConflict)
	}
	return fmt.Errorf("%w: the key has version %d", kv.ErrConflict, version)
}

// maxPause is the longest pause after a conflict: the time of a few commits.
const maxPause = 10 * time.Millisecond
