package backup

import (
	"context"
	"testing"
	"time"
)

func TestAnEncryptedArchiveDoesNotContinueInPlaintext(t *testing.T) {
	t.Parallel()
	simulate(t, nil, 0, func(s *simulation) {
		s.encrypt()
		s.begin()
		ctx, cancel := context.WithTimeout(s.t.Context(), time.Minute)
		defer cancel()
		err := Config{}.follow(ctx, s.cluster, s.target.snapshot(), FollowOptions{wall: s.cluster.wall})
		wantError(s.t, err, ErrNeedsEncryption, "sim/")
	})
}
