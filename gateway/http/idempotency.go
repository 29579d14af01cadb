package httpapi

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/kv"
)

// A write with an Idempotency-Key is applied once, whichever nodes it is sent to. coordinator/receipts.go has the mechanism.

const (
	idempotencyHeader = "Idempotency-Key"
	replayedHeader    = "Idempotent-Replayed"
	maxIdempotencyKey = 255
	// maxStoredResponse limits a stored problem. Only problems that list many keys are larger, and a repetition finds them again.
	maxStoredResponse = 2 << 10
)

// storedResponse is the response to a write. It is also the http.ResponseWriter that records it.
type storedResponse struct {
	Status  int      `json:"status,omitempty"`
	ETag    string   `json:"etag,omitempty"`
	Body    string   `json:"body,omitempty"`
	Problem *Problem `json:"problem,omitempty"`

	header http.Header
}

func (r *storedResponse) Header() http.Header { return r.header }

func (r *storedResponse) WriteHeader(status int) { r.Status, r.ETag = status, r.header.Get("Etag") }

func (r *storedResponse) Write(b []byte) (int, error) {
	r.Body += string(b)
	return len(b), nil
}

// idempotencyKey returns the name of a request's receipt. Each user has its own keys.
func (c *request) idempotencyKey() (string, error) {
	given := c.r.Header.Values(idempotencyHeader)
	key := strings.TrimSuffix(strings.TrimPrefix(given[0], `"`), `"`) // the standard has quotes, but most clients omit them
	if len(given) > 1 || key == "" || len(key) > maxIdempotencyKey {
		return "", fmt.Errorf("%w: %s is %.40q, want one key of 1 to %d bytes, such as a UUID",
			kv.ErrInvalid, idempotencyHeader, strings.Join(given, ", "), maxIdempotencyKey)
	}
	hash := sha256.Sum256(codec.AppendString(codec.AppendString(nil, c.access.User()), key))
	return base64.RawStdEncoding.EncodeToString(hash[:18]), nil
}

// fingerprint returns a hash of all that decides what a write does.
func (c *request) fingerprint(body []byte) [sha256.Size]byte {
	var b []byte
	for _, part := range []string{c.r.Method, c.path, c.bucket, c.key, c.query.Encode()} {
		b = codec.AppendString(b, part)
	}
	for _, name := range []string{ttlHeader, typeHeader, "If-Match", "If-None-Match"} {
		b = codec.AppendKeys(b, c.r.Header.Values(name))
	}
	content := sha256.Sum256(body)
	return sha256.Sum256(append(b, content[:]...))
}

// runOnce runs a write that has an Idempotency-Key, unless an earlier attempt has a response.
func (c *request) runOnce(operation *operation) error {
	key, err := c.idempotencyKey()
	if err != nil {
		return err
	}
	b := c.body(int64(c.h.cfg.Limits.ValueBytes))
	defer b.done()
	body, err := b.all()
	if errors.Is(err, kv.ErrTooLarge) {
		return fmt.Errorf("%w with an %s", err, idempotencyHeader)
	}
	if err != nil {
		return err
	}
	err = c.beginAttempt(operation, key, body)
	if errors.Is(err, kv.ErrNoSpace) {
		return fmt.Errorf("%w (a new %s needs space, so send deletes without one)", err, idempotencyHeader)
	}
	if err != nil {
		return err
	}
	if c.attempt.Response != nil {
		c.action = "" // the earlier attempt has its line in the audit trail
		return c.replay()
	}
	c.handle = c.attempt.Bucket
	c.r.Body, c.r.ContentLength = io.NopCloser(bytes.NewReader(body)), int64(len(body))
	client, response := c.w, &storedResponse{header: make(http.Header)}
	c.w = response
	err = operation.run(c)
	c.w, c.begun = client, false
	if err != nil {
		response = &storedResponse{Problem: problemOf(err)}
	}
	// The response matters most to a client that has disconnected.
	ctx, cancel := context.WithTimeout(c.h.ctx, c.h.cfg.Timeout)
	defer cancel()
	if err == nil || response.Problem.Status < http.StatusInternalServerError {
		if stored, err := json.Marshal(response); err == nil && (response.Problem == nil || len(stored) <= maxStoredResponse) {
			c.attempt.Finish(ctx, stored)
		}
	} else if response.Problem.Status == http.StatusGatewayTimeout {
		c.attempt.Overtaken(ctx)
	}
	if c.attempt.Response != nil { // a concurrent attempt finished first
		return c.replay()
	}
	if err != nil {
		return err
	}
	return c.respond(response)
}

// beginAttempt sets c.attempt, unless it returns an error.
func (c *request) beginAttempt(operation *operation, key string, body []byte) (err error) {
	ctx, cancel := c.context()
	defer cancel()
	findBucket := func() (uint64, error) {
		if operation.switches != nil {
			return c.h.cfg.Store.Buckets.OpenBucket(ctx, operation.switches(c).Source)
		}
		if operation.role != kv.RoleWrite && c.r.Method != http.MethodDelete { // such changes need only the name
			return 0, nil
		}
		return c.h.cfg.Store.Buckets.OpenBucket(ctx, c.bucket) // not the cached ID: a call's number fits only one bucket
	}
	receipts, fingerprint := c.h.cfg.Store.Receipts, c.fingerprint(body)
	if operation.perKey || operation.role == kv.RoleWrite && c.onlyIfAbsent() {
		receipts = receipts.WithResults(min(maxElements(body), c.h.cfg.Limits.BatchKeys))
	}
	for {
		c.attempt, err = receipts.Begin(ctx, key, fingerprint, findBucket)
		if !errors.Is(err, kv.ErrNoSuchStore) {
			break
		}
		// This response is final, too: a repetition must not change a bucket that is created later.
		stored, _ := json.Marshal(storedResponse{Problem: problemOf(err)}) // strings and numbers cannot fail
		if failed := receipts.Refuse(ctx, key, fingerprint, stored); !errors.Is(failed, kv.ErrConflict) {
			return cmp.Or(failed, err)
		}
	}
	if errors.Is(err, coordinator.ErrOtherRequest) {
		return newProblem(http.StatusUnprocessableEntity, "key-reused",
			"this %s was used for a different request in the last hour: use a new key for each request", idempotencyHeader)
	}
	return err
}

// replay sends the response of an earlier attempt.
func (c *request) replay() error {
	var response storedResponse
	if err := json.Unmarshal(c.attempt.Response, &response); err != nil {
		return fmt.Errorf("%w: the first response cannot be read: %w", kv.ErrUnknown, err)
	}
	c.w.Header().Set(replayedHeader, "true")
	if response.Problem != nil {
		return response.Problem
	}
	return c.respond(&response)
}

func (c *request) respond(response *storedResponse) error {
	if response.ETag != "" {
		c.w.Header()["Etag"] = []string{response.ETag}
	}
	if response.Body == "" {
		return c.empty(response.Status, nil)
	}
	c.begin(response.Status, "application/json")
	_ = c.write([]byte(response.Body)) // an error means that the client is gone
	return nil
}

// checkOneCall returns an error if a request has an Idempotency-Key and more keys than one call.
func (c *request) checkOneCall(keys int) error {
	if limit := c.h.cfg.Limits.BatchKeys; c.attempt != nil && keys > limit {
		return fmt.Errorf("%w: %d keys, at most %d are allowed with an %s", kv.ErrTooLarge, keys, limit, idempotencyHeader)
	}
	return nil
}

// wantsOnce reports whether a request is a write with an Idempotency-Key.
func (c *request) wantsOnce(operation *operation) bool {
	return len(c.r.Header[idempotencyHeader]) > 0 && slices.Contains(operation.params, idempotent)
}
