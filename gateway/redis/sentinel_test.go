package redis_test

import (
	"context"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/manykv/manykv/gateway/redis"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
)

// array returns a reply that is an array of bulk strings.
func array(words ...string) string { return strings.TrimSuffix(encode(words...), "\r\n") }

func TestSentinelNamesItselfWhileItIsHealthy(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		var cutOff atomic.Bool
		cfg := redis.Config{Store: newMemoryStore().store(), Ready: func(context.Context) error {
			if cutOff.Load() {
				return kv.ErrUnavailable
			}
			return nil
		}}
		cfg.SetUnreadyTime(time.Second)
		s := serve(t, cfg)
		host, port, err := net.SplitHostPort(s.Addr().String())
		testkit.Must(t, err)
		const ask = "sentinel get-master-addr-by-name mymaster\r\n"
		w := dial(t, s.Addr().String())
		w.expect(ask+"role\r\nsentinel replicas mymaster\r\n", array(host, port), "*3\r\n$6\r\nmaster\r\n:0\r\n*0", "*0")
		w.expect("sentinel get-master-addr-by-name other\r\nsentinel master other\r\n", "*-1", "-ERR No such master with that name")
		cutOff.Store(true)
		w.closedCleanly() // so that the client asks again
		w = dial(t, s.Addr().String())
		w.expect(ask+"sentinel masters\r\nsentinel master mymaster\r\n", askAnother, "*0", askAnother)
		cutOff.Store(false)
		testkit.Eventually(t, func() string {
			w.send(ask)
			return strings.TrimPrefix(w.answer(), encode(host, port))
		})
	})
}

// A client that learned of another master too early would close the connection with the write, and resend it.
func TestAnUnreadySentinelWaitsForWrites(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		var cutOff atomic.Bool
		m := newMemoryStore()
		begun := make(chan struct{})
		m.before = func([]kv.Change) error {
			close(begun)
			<-t.Context().Done()
			return kv.ErrUnavailable
		}
		cfg := redis.Config{Store: m.store(), Ready: func(context.Context) error {
			if cutOff.Load() {
				return kv.ErrUnavailable
			}
			return nil
		}}
		cfg.SetUnreadyTime(100 * time.Millisecond)
		s := serve(t, cfg)
		const ask = "sentinel get-master-addr-by-name mymaster\r\n"
		dial(t, s.Addr().String()).send(ask + "append a x\r\n")
		<-begun
		began := time.Now()
		cutOff.Store(true)
		testkit.Eventually(t, func() string {
			if s.Healthy() {
				return "the server is healthy"
			}
			return ""
		})
		dial(t, s.Addr().String()).expect(ask, askAnother) // in the end, although the write never finishes
		if took := time.Since(began); took < redis.UnreadyHoldTime {
			t.Errorf("it named no master after %v, want at least %v", took, redis.UnreadyHoldTime)
		}
	})
}

func TestSentinelAnnouncesItselfWhenAnotherNodeFails(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		var failed atomic.Bool
		s := serve(t, redis.Config{Store: newMemoryStore().store(), MasterName: "shop", Advertise: "a.test:1", Others: func(context.Context) []string {
			if failed.Load() {
				return nil
			}
			return []string{"a.test:1", "b.test:2"}
		}})
		w := dial(t, s.Addr().String())
		w.send("sentinel sentinels shop\r\n")
		if got := w.answer(); !strings.HasPrefix(got, "*1\r\n") || !strings.Contains(got, "$2\r\nip\r\n$6\r\nb.test\r\n$4\r\nport\r\n$1\r\n2") {
			t.Errorf("got %q, want only b.test:2", got)
		}
		w.expect("subscribe +switch-master\r\npsubscribe +switch*\r\n",
			"*3\r\n$9\r\nsubscribe\r\n$14\r\n+switch-master\r\n:1", "*3\r\n$10\r\npsubscribe\r\n$8\r\n+switch*\r\n:2")
		failed.Store(true)
		const text = "shop b.test 2 a.test 1"
		w.expect("", array("message", "+switch-master", text), array("pmessage", "+switch*", "+switch-master", text))
	})
}

func TestAStartingNodeHoldsCommands(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		var strangers anonymous
		cfg := redis.Config{
			Store: newMemoryStore().store(), Anonymous: &strangers, Starting: func() bool { return strangers.state.Load() == 0 },
			Authenticate: func(context.Context, string, string) (redis.Access, error) { return nil, kv.ErrAccessDenied },
		}
		held := dial(t, serve(t, cfg).Addr().String())
		held.send("auth default x\r\nselect 1\r\nget a\r\n")
		cfg.Timeout = 50 * time.Millisecond
		late := dial(t, serve(t, cfg).Addr().String())
		const loading = "-LOADING the node has just started and does not know the cluster's users yet"
		late.expect("hello 3\r\nauth default x\r\nauth x\r\nselect 1\r\necho a\r\n", loading, loading, loading, "+OK", loading)
		strangers.state.Store(1)
		held.expect("", "+OK", "+OK", "$-1")
	})
}
