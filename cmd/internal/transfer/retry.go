package transfer

import (
	"context"
	"fmt"
	"time"

	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/kv"
)

const (
	// retryAttempts and retryPause, which doubles, bound the retries of a call. Together with the
	// timeout of each attempt, they outlast an election or the restart of a node.
	retryAttempts = 6
	retryPause    = 250 * time.Millisecond
)

// Retry retries a call on transient errors.
func Retry(ctx context.Context, timeout time.Duration, call func(context.Context) error) error {
	for failed := failures(0); ; {
		attempt, cancel := context.WithTimeout(ctx, timeout)
		err := call(attempt)
		cancel()
		if err == nil {
			return nil
		}
		if err = failed.retry(ctx, err); err != nil {
			return err
		}
	}
}

func isTransient(err error) bool {
	code := kv.CodeOf(err)
	return code == kv.CodeUnknown || code == kv.CodeUnavailable || code == kv.CodeBusy
}

// failures counts consecutive failures of a call.
type failures int

// retry waits until a call that failed with err should be repeated. If it should not, retry returns
// why the call failed.
func (n *failures) retry(ctx context.Context, err error) error {
	if !isTransient(err) {
		return err
	}
	*n++
	if *n == retryAttempts {
		return fmt.Errorf("after %d attempts: %w", *n, err)
	}
	if !wait.For(ctx, retryPause<<(*n-1)) {
		return err
	}
	return nil
}
