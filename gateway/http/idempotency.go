package httpapi

import (
	"bytes"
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
	if err = c.beginAttempt(operation, key, body); err == nil {
		defer c.attempt.End()
	}
	for again := true; again && err == nil; {
		if c.attempt.Response != nil {
			c.action = "" // the earlier attempt has its line in the audit trail
			return c.replay()
		}
		again, err = c.runAttempt(operation, body)
	}
	if errors.Is(err, coordinator.ErrOtherRequest) {
		return newProblem(http.StatusUnprocessableEntity, "key-reused",
			"this %s was used for a different request in the last hour: use a new key for each request", idempotencyHeader)
	}
	return err
}

// beginAttempt sets c.attempt.
func (c *request) beginAttempt(operation *operation, key string, body []byte) (err error) {
	q := coordinator.Request{Key: key, Hash: c.fingerprint(body)}
	if operation.role == kv.RoleWrite {
		q.Name = c.bucket
		// After an error, the attempt looks the bucket up itself, unless there is a response already.
		q.Cached, _ = c.h.names.Handle(c.r.Context(), kv.Linearizable, c.bucket)
	}
	if operation.perKey || c.mayCheckPairs(body) {
		q.Results = min(maxElements(body), c.h.cfg.Limits.BatchKeys)
	}
	q.Find = func(ctx context.Context) (uint64, error) {
		if operation.switches != nil {
			return c.h.cfg.Store.Buckets.OpenBucket(ctx, operation.switches(c).Source)
		}
		if operation.role != kv.RoleWrite && c.r.Method != http.MethodDelete { // such changes need only the name
			return 0, nil
		}
		handle, err := c.h.cfg.Store.Buckets.OpenBucket(ctx, c.bucket)
		if handle != q.Cached {
			c.h.names.Forget(c.bucket)
		}
		return handle, err
	}
	ctx, cancel := c.context()
	defer cancel()
	c.attempt, err = c.h.cfg.Store.Receipts.Begin(ctx, q)
	return err
}

// runAttempt runs the write and responds, unless the attempt must run it again.
func (c *request) runAttempt(operation *operation, body []byte) (again bool, err error) {
	response, failure := c.record(operation, body)
	// The response matters most to a client that has disconnected.
	ctx, cancel := context.WithTimeout(c.h.ctx, c.h.cfg.Timeout)
	defer cancel()
	switch {
	case failure == nil || response.Problem.Status < http.StatusInternalServerError:
		stored, _ := json.Marshal(response) // strings and numbers cannot fail
		if failure != nil && len(stored) > maxStoredResponse {
			stored = nil
		}
		if again, err = c.attempt.Finish(ctx, stored); again || err != nil {
			return again, err
		}
	case response.Problem.Status == http.StatusGatewayTimeout:
		c.attempt.Overtaken(ctx)
	}
	if c.attempt.Response != nil { // a concurrent attempt finished first
		return false, c.replay()
	}
	if c.attempt.Replayed() {
		c.w.Header().Set(replayedHeader, "true")
	}
	if failure != nil {
		return false, failure
	}
	return false, c.respond(response)
}

// record runs the write, and returns its response instead of sending it.
func (c *request) record(operation *operation, body []byte) (response *storedResponse, err error) {
	c.handle, err = c.attempt.Bucket, c.attempt.Missing()
	if err == nil || c.handle != 0 {
		c.r.Body, c.r.ContentLength = io.NopCloser(bytes.NewReader(body)), int64(len(body))
		client := c.w
		response = &storedResponse{header: make(http.Header)}
		c.w = response
		err = operation.run(c)
		c.w, c.begun = client, false
	}
	if missing := c.attempt.Missing(); missing != nil && (err == nil || problemOf(err).Status < http.StatusInternalServerError) {
		err = missing // the earlier contents have no result either
	}
	if err != nil {
		response = &storedResponse{Problem: problemOf(err)}
	}
	return response, err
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
