package redis_test

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/manykv/manykv/gateway/redis"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
)

const (
	askAnother = "-IDONTKNOW this node is not healthy; ask another Sentinel"
	notReady   = "-TRYAGAIN this node is not ready; connect to another one"
	askMaster  = "SENTINEL get-master-addr-by-name mymaster"
)

// testSentinel is a server at a.test:1 whose readiness the test controls.
type testSentinel struct {
	t       *testing.T
	server  *redis.Server
	unready atomic.Bool
}

func newTestSentinel(t *testing.T, others ...string) *testSentinel {
	s := &testSentinel{t: t}
	cfg := redis.Config{Store: newMemoryStore().store(), Advertise: "a.test:1"}
	cfg.Others = func(context.Context) []string { return append([]string{}, others...) }
	cfg.Ready = func(context.Context) error {
		if s.unready.Load() {
			return kv.ErrUnavailable
		}
		return nil
	}
	cfg.SetUnreadyTime(100 * time.Millisecond)
	s.server = serve(t, cfg)
	s.setReady(true)
	return s
}

func (s *testSentinel) setReady(ready bool) {
	s.unready.Store(!ready)
	testkit.Await(s.t, "the server notices", func() bool { return s.server.Healthy() == ready })
}

// expect sends commands on a new connection. The last reply must contain want.
func (s *testSentinel) expect(want string, commands ...string) {
	s.t.Helper()
	w := dial(s.t, s.server.Addr().String())
	var got string
	for _, command := range commands {
		w.send(command + "\r\n")
		got = w.answer()
	}
	if !strings.Contains(got, want) {
		s.t.Errorf("%q: got %q, want %q", commands, got, want)
	}
}

func TestPredisLeavesAnUnreadySentinel(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s := newTestSentinel(t)
		s.setReady(false)
		s.expect(askAnother, askMaster)
		s.expect(askAnother, "SENTINEL slaves mymaster") // before a read
		s.expect("*-1", "SENTINEL get-master-addr-by-name other")
		s.expect("standalone", "HELLO 3") // no library needs it to fail
	})
}

func TestLettuceLeavesAnUnreadySentinel(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s := newTestSentinel(t)
		s.expect("a.test", "HELLO 3", askMaster)
		s.setReady(false)
		s.expect(notReady, "HELLO 3")
		s.setReady(true)
		s.expect("a.test", "HELLO 3", askMaster)
	})
}

func TestOnlyLettuceIsSentToAnotherNode(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s := newTestSentinel(t, "b.test:2")
		s.setReady(false)
		s.expect(askAnother, "hello 3", strings.ToLower(askMaster))
		s.expect(askAnother, "HELLO 3", "CLIENT SETINFO lib-name rueidis", askMaster)
		s.expect(array("b.test", "2"), "HELLO 3", askMaster)
		s.expect(array("b.test", "2"), "CLIENT SETINFO lib-name Lettuce", askMaster)
	})
}

func TestStackExchangeLeavesAnUnreadyNode(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s := newTestSentinel(t)
		s.expect("redis_mode:standalone", "SENTINEL MASTERS", "INFO server") // otherwise it would reorder commands
		s.expect("token", "SENTINEL MASTERS", "ECHO token")
		s.setReady(false)
		s.expect(notReady, "SENTINEL MASTERS", "ECHO token")
		s.expect("token", "ECHO token")
	})
}
