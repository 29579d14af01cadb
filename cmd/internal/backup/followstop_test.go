package backup

import (
	"context"
	"strings"
	"testing"

	"github.com/manykv/manykv/internal/testkit"
)

func TestAFollowerThatIsStoppedWhileItSetsItsClockSucceeds(t *testing.T) {
	t.Parallel()
	simulate(t, nil, 0, func(s *simulation) {
		s.begin()
		ctx, stop := context.WithCancel(s.t.Context())
		defer stop()
		c := Config{Note: func(text string) {
			if strings.HasPrefix(text, "continuing the archive") {
				stop()
			}
		}}
		testkit.Must(s.t, c.follow(ctx, s.cluster, s.target.snapshot(), FollowOptions{wall: s.cluster.wall}))
	})
}
