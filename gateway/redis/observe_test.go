package redis_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/manykv/manykv/gateway/redis"
	"github.com/manykv/manykv/kv"
)

// checkObservers: what commands report for `manykv top` and for the audit trail.
func checkObservers(t *testing.T, store redis.Store) {
	var mu sync.Mutex
	var got []string
	note := func(format string, args ...any) {
		mu.Lock()
		defer mu.Unlock()
		got = append(got, fmt.Sprintf(format, args...))
	}
	w := dial(t, serve(t, redis.Config{
		Store: store, Databases: map[int]string{0: "seen", 1: "readable"}, Batches: true,
		Authenticate: func(context.Context, string, string) (redis.Access, error) {
			return access{kv.Grants{{Role: kv.RoleWrite, Bucket: "seen"}, {Role: kv.RoleRead, Bucket: "readable"}}}, nil
		},
		CountKey: func(user, bucket, key string, write bool, bytes int) {
			if user != "ann" || bucket != "seen" {
				t.Errorf("%s was counted for %q in %q, want ann in seen", key, user, bucket)
			}
			note("%s%s%d", key, map[bool]string{false: ">", true: "<"}[write], bytes)
		},
		Audit: func(a kv.Action, err error) {
			if a.Interface != "redis" || !strings.HasPrefix(a.Address, "127.0.0.1:") || a.Time.IsZero() {
				t.Errorf("got %+v, want the time, the interface and the client's address", a)
			}
			note("%s %s [%s] by %q: %v", a.Name, a.Object, a.Detail, a.User, kv.CodeOf(err).Err(""))
		},
	}).Addr().String())
	denied, invalid := kv.ErrAccessDenied.Error(), kv.ErrInvalid.Error()
	for _, c := range []struct{ commands, want string }{
		{"flushall;get a", `flushall * [] by "": ` + denied},
		{"auth ann x;set a 123", `a<3;bucket create seen [by the first write] by "ann": <nil>`},
		{"mset b 1 c 22;get a;mget b c d;append b xyz;incr n;del c", "a>3;b<1;b<4;b>1;c<0;c<2;c>2;d>0;n<1"},
		{"hset h f 12345", "h<6"},
		{"hget h f", "h>22"},
		{"multi;mset x 1 y 22;exec;multi;mget x y;exec", "x<1;x>1;y<2;y>2"},
		{"watch a;multi;get a;set a 12;exec", "a<2;a>0;a>3"},
		{"multi;set a 1;discard", ""},
		{`eval "return redis.call('set', '{a}2', redis.call('get', KEYS[1]))" 1 a`, "a>2;{a}2<2"},
		{"flushdb;flushdb now", `flushdb seen [] by "ann": <nil>;flushdb seen [] by "ann": ` + invalid},
		{"multi;flushall;discard;flushall", `flushall * [seen] by "ann": <nil>;flushall * [seen] by "ann": ` + invalid},
		{"select 1;set a 1;flushdb", `flushdb readable [] by "ann": ` + denied},
	} {
		commands := strings.Split(c.commands, ";")
		w.send(strings.Join(commands, "\r\n") + "\r\n")
		for range commands {
			w.answer()
		}
		mu.Lock()
		slices.Sort(got)
		if all := strings.Join(got, ";"); all != c.want {
			t.Errorf("%s:\ngot  %s\nwant %s", c.commands, all, c.want)
		}
		got = nil
		mu.Unlock()
	}
}
