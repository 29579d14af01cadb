package transport

import (
	"context"
	"fmt"
	"sync"
	"testing"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/transport/certs"
)

// Long polls use neither the slots nor the bytes of other calls.
func TestLongPollsHaveTheirOwnLimit(t *testing.T) {
	t.Parallel()
	const poll, budget = anyMethod + 1, 64 << 10
	w := newSteadyCluster(t, "a")
	began, release := make(chan struct{}, maxClientPolls), make(chan struct{})
	w.node("n1", func(c *Config) {
		c.InflightBytes = budget
		c.LongPoll = func(method byte) bool { return method == poll }
		c.Handle = func(_ context.Context, _ certs.Identity, method byte, _ []byte) ([]byte, error) {
			if method == poll {
				began <- struct{}{}
				<-release
			}
			return nil, nil
		}
	})
	c := w.client("c1")
	var running sync.WaitGroup
	defer running.Wait()
	defer close(release)
	for range maxClientPolls {
		running.Go(func() {
			if _, err := c.Call(testContext(t), "n1", poll, fill(1)); err != nil {
				t.Error(err)
			}
		})
	}
	for range maxClientPolls {
		receive(t, "a poll waits", began)
	}
	_, err := c.Call(testContext(t), "n1", anyMethod, fill(budget))
	testkit.Must(t, err)
	_, err = c.Call(testContext(t), "n1", poll, nil)
	wantRemote(t, err, CodeRefused, fmt.Sprint(maxClientPolls, " long polls"))
}
