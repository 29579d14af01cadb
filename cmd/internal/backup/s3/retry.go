package s3

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"slices"
	"time"

	sdk "github.com/aws/aws-sdk-go-v2/aws/retry"

	"github.com/manykv/manykv/internal/wait"
)

const (
	// outageTimeout is how long a request to a server that has worked is retried. It covers a
	// restart or a failover, and is about as long as nodes keep a scan that makes no progress.
	outageTimeout = 10 * time.Minute
	// briefTimeout is how long other requests are retried, and how long an outage goes unreported.
	briefTimeout = 10 * time.Second
	// firstPause doubles up to lastPause, which bounds the delay after an outage has ended.
	firstPause = 250 * time.Millisecond
	lastPause  = 4 * time.Second
)

// ReportOutages makes the bucket call note when requests wait for the server, and when they
// succeed again.
func (b *Bucket) ReportOutages(note func(text string)) { b.note.Store(&note) }

// retry calls attempt until it succeeds, fails permanently or for too long, or ctx ends.
func (b *Bucket) retry(ctx context.Context, attempt func() error) error {
	err := attempt()
	began := time.Now()
	worked := b.worked.Load()
	timeout := briefTimeout
	if worked {
		timeout = outageTimeout
	}
	note := *b.note.Load()
	reported := false
	var pauses wait.Backoff
	for err != nil && ctx.Err() == nil {
		if !retryable(err) || !worked && isUnknownHost(err) {
			break
		}
		switch waited := time.Since(began); {
		case waited >= timeout:
			b.worked.Store(false) // callers that retry must not multiply the wait
			return permanentError{fmt.Errorf("after trying for %v: %w", timeout, err)}
		case waited >= briefTimeout && b.reporting.CompareAndSwap(false, true):
			defer b.reporting.Store(false)
			reported = true
			note(fmt.Sprintf("requests to S3 are failing; will keep trying for up to %v: %v", timeout, err))
		}
		if wait.For(ctx, wait.Jitter(pauses.Next(firstPause, lastPause))) {
			err = attempt()
		}
	}
	if reported && (err == nil || errors.Is(err, fs.ErrNotExist)) {
		note("requests to S3 succeed again")
	}
	return err
}

// permanentError is a failure that is not retried.
type permanentError struct{ error }

func (e permanentError) Unwrap() error { return e.error }

var (
	// temporary are the codes of errors that may be temporary, whatever the status. Digests differ
	// when data was damaged in transit.
	temporary = []string{
		"InternalError", "ServiceUnavailable", "SlowDown", "RequestTimeout", "BadDigest", "IncompleteBody",
		codeConflict, "OperationAborted",
		"ThrottlingException", "KMS.ThrottlingException", // the bucket's KMS key has reached its request quota
	}
	// lookups decides which errors of the AWS SDK may be temporary.
	lookups = sdk.NewStandard()
)

// retryable reports whether a request may succeed if it is sent again.
func retryable(err error) bool {
	if errors.As(err, new(permanentError)) || errors.As(err, new(*tls.CertificateVerificationError)) {
		return false
	}
	if e, ok := errors.AsType[credentialsError](err); ok {
		return lookups.IsErrorRetryable(e.error)
	}
	e, ok := errors.AsType[*Error](err)
	if !ok {
		return true
	}
	switch e.Status {
	case http.StatusRequestTimeout, http.StatusTooManyRequests:
		return true
	case http.StatusNotImplemented, http.StatusInsufficientStorage: // only the caller can free space
		return false
	}
	return e.Status >= 500 || slices.Contains(temporary, e.Code)
}

// isUnknownHost reports whether a host name does not exist. Besides a mistyped name, that can be
// the name of a container that is restarting.
func isUnknownHost(err error) bool {
	e, ok := errors.AsType[*net.DNSError](err)
	return ok && e.IsNotFound
}
