package redis_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/manykv/manykv/gateway/redis"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
)

// access is the access of a user with some grants.
type access struct{ kv.Grants }

func (a access) May(role kv.Role, bucket string) bool { return a.Allow(role, bucket) }

func (a access) Allows(bucket string, write bool) error {
	role := kv.RoleRead
	if write {
		role = kv.RoleWrite
	}
	if a.Allow(role, bucket) {
		return nil
	}
	return fmt.Errorf("%w: role %s for %s is missing", kv.ErrAccessDenied, role, bucket)
}

// anonymous is the access of unauthenticated clients: everything until there are users, which a new node learns only
// after a moment.
type anonymous struct{ state atomic.Int32 } // 0: not known yet, 1: no users, 2: users

func (a *anonymous) May(kv.Role, string) bool { return a.state.Load() == 1 }

func (a *anonymous) Allows(string, bool) error {
	return []error{kv.ErrUnavailable, nil, kv.ErrAccessDenied}[a.state.Load()]
}

func TestUsers(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		var strangers anonymous
		s := serve(t, redis.Config{
			Store: newMemoryStore().store(), Databases: map[int]string{0: "redis", 1: "other"}, Anonymous: &strangers,
			Authenticate: func(_ context.Context, user, secret string) (redis.Access, error) {
				switch {
				case user == "down":
					return nil, fmt.Errorf("%w: no majority", kv.ErrUnavailable)
				case user != "reader" && user != "default" || secret != "secret":
					return nil, kv.ErrAccessDenied
				}
				return access{kv.Grants{{Role: kv.RoleRead, Bucket: "redis"}}}, nil
			},
		})
		const noAuth, wrong = "-NOAUTH Authentication required.", "-WRONGPASS invalid username-password pair or user is disabled."
		w := dial(t, s.Addr().String())
		const loading = "-LOADING the node has just started and does not know the cluster's users yet"
		manyWords, longWord := encode(strings.Fields("exists a b c d e f g h i j k")...), encode("exists", strings.Repeat("x", 20_000))
		w.expect("get a\r\n"+manyWords+longWord, loading, loading, loading)
		idle := dial(t, s.Addr().String())
		idle.expect("get a\r\n", loading)
		w.expect("multi\r\n", "+OK") // so that what follows is not run alone
		strangers.state.Store(1)
		idle.expect(manyWords, ":0")
		w.expect("set a 1\r\nexec\r\n", "+QUEUED", "*1\r\n+OK")
		w.expect("set a 1\r\nauth default x\r\nauth x\r\n", "+OK", "+OK",
			"-ERR AUTH <password> called without any password configured for the default user. Are you sure your configuration is correct?")
		// The node may not know the first user yet.
		w.expect("auth reader secret\r\nget a\r\nreset\r\nauth reader wrong\r\n", "+OK", "$1\r\n1", "+RESET", wrong)
		strangers.state.Store(2)
		w.expect("get a\r\nping\r\nhello 3\r\n", noAuth, noAuth,
			"-NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO <proto> AUTH <user> <pass> option can be used to authenticate the client and select the RESP protocol version at the same time")
		w.expect("auth reader wrong\r\nauth down secret\r\n", wrong, "-TRYAGAIN unavailable: no majority")
		// Commands that follow AUTH in a pipeline already have the larger limits.
		w.expect("auth secret\r\n"+encode("echo", strings.Repeat("x", 20_000)), "+OK", "$20000\r\n"+strings.Repeat("x", 20_000))
		w.expect("get a\r\nset a 1\r\nselect 1\r\nget a\r\n", "$1\r\n1", "-NOPERM role write for redis is missing", "+OK", "-NOPERM role read for other is missing")
		w.expect("flushall\r\n", "-NOPERM role write for redis is missing")
		w.expect("reset\r\nget a\r\nflushall\r\n", "+RESET", noAuth, noAuth)
		w.expect("hello 2 auth reader secret\r\n")
		w.answer()
		w.expect("get a\r\n", "$1\r\n1")
		w = dial(t, s.Addr().String())
		w.expect("*1\r\n$20000\r\n", "-ERR Protocol error: unauthenticated bulk length")
		w.ended()
	})
}

// Guessing secrets is slow, regardless of the number of connections.
func TestWrongSecrets(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s := serve(t, redis.Config{Store: newMemoryStore().store(), Authenticate: func(context.Context, string, string) (redis.Access, error) {
			return nil, kv.ErrAccessDenied
		}})
		began := time.Now()
		var all sync.WaitGroup
		for range 10 {
			w := dial(t, s.Addr().String())
			all.Go(func() {
				w.send("auth a b\r\n")
				w.answer()
			})
		}
		all.Wait()
		if took := time.Since(began); took < 900*time.Millisecond {
			t.Errorf("ten wrong secrets were answered in %v", took)
		}
	})
}

// Clients may share an address, so wrong secrets from it must not keep a right one out.
func TestARightSecretIsAdmittedAmongWrongOnes(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s := serve(t, redis.Config{Store: newMemoryStore().store(), Authenticate: func(_ context.Context, _, secret string) (redis.Access, error) {
			if secret != "right" {
				return nil, kv.ErrAccessDenied
			}
			return allowed{}, nil
		}, Timeout: time.Millisecond})
		outdated := dial(t, s.Addr().String())
		for _, command := range []string{"auth a wrong\r\n", "hello 3 auth a wrong\r\n"} {
			for range 200 {
				outdated.send(command)
				if got := outdated.answer(); !strings.HasPrefix(got, "-WRONGPASS") {
					t.Fatalf("%q: got %q, want WRONGPASS", command, got)
				}
			}
			dial(t, s.Addr().String()).expect("auth a right\r\nping\r\n", "+OK", "+PONG")
		}
	})
}

// allowed is the access of a user with all roles.
type allowed struct{ redis.Access }
