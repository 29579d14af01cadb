package main

import (
	"context"
	"errors"
	"fmt"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
)

func TestAWrongPortEndsTheWaitOnlyIfNoNodeCanAnswer(t *testing.T) {
	t.Parallel()
	web := httptest.NewServer(nil)
	t.Cleanup(web.Close)
	addr, unheard := web.Listener.Addr().String(), fmt.Errorf("%w: %w", kv.ErrUnavailable, client.ErrNoAnswer)
	for _, c := range []struct {
		name       string
		addrs      []string
		timeoutSet bool
		stopped    error // the error that an interrupted open returns
		opens      int
		fails, say string
	}{
		{name: "alone", addrs: []string{addr}, stopped: unheard, opens: 1, fails: addr + " is an HTTP port"},
		{name: "beside a slow node", addrs: []string{addr, silence(t)}, stopped: unheard, opens: 1},
		{name: "with --timeout", addrs: []string{addr}, timeoutSet: true, stopped: unheard, opens: 1, say: addr + " is an HTTP port; still waiting\n"},
		{name: "a starting node has the UDP port", addrs: []string{addr}, stopped: kv.ErrUnavailable, opens: 2},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			p, _, _ := newProgram("")
			said := &transcript{changed: make(chan struct{})}
			_, printed := said.read()
			p.conn.timeoutSet, p.Err.Writer = c.timeoutSet, said
			answersAfter, opens := testkit.Limit, 0
			if len(c.addrs) > 1 {
				answersAfter = probeAfter + 2*udpWait
			}
			_, err := p.openChecked(t.Context(), client.Config{Addrs: c.addrs}, func(ctx context.Context, _ client.Config) (*client.Client, error) {
				opens++
				if opens == 1 {
					select {
					case <-ctx.Done():
						return nil, c.stopped
					case <-printed:
					case <-time.After(answersAfter):
					}
				}
				return new(client.Client), nil
			})
			text, _ := said.read()
			failed := errors.Is(err, kv.ErrUnavailable) && strings.HasSuffix(err.Error(), c.fails)
			if opens != c.opens || text != c.say || c.fails == "" && err != nil || c.fails != "" && !failed {
				t.Errorf("got %v and %q after %d attempts, want %q and %q after %d", err, text, opens, c.fails, c.say, c.opens)
			}
		})
	}
}
