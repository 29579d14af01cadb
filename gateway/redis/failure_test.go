package redis

import (
	"fmt"
	"strings"
	"testing"

	"github.com/manykv/manykv/kv"
)

// TestAClosingServerAsksForARetry: a script that is interrupted before its commit has changed nothing.
func TestAClosingServerAsksForARetry(t *testing.T) {
	for err, want := range map[error]string{
		ErrClosed: "TRYAGAIN",
		fmt.Errorf("%w: %w", kv.ErrUnknown, ErrClosed): "ERR the write may or may not have been applied",
	} {
		if got := failure(err).Error(); !strings.HasPrefix(got, want) {
			t.Errorf("%v: the reply is %q, want %s", err, got, want)
		}
	}
}
