package redis_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/manykv/manykv/gateway/redis"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
)

func TestDatabases(t *testing.T) {
	t.Parallel()
	t.Run("writes create buckets", func(t *testing.T) {
		virtual.Run(t, func(t *testing.T) { checkCreation(t, node(t)) })
	})
	t.Run("FLUSHALL", func(t *testing.T) {
		virtual.Run(t, func(t *testing.T) { checkFlushAll(t, node(t)) })
	})
	t.Run("INFO with grants", func(t *testing.T) {
		virtual.Run(t, func(t *testing.T) { checkKeyspaceGrants(t, node(t)) })
	})
	t.Run("ordered", func(t *testing.T) {
		virtual.Run(t, func(t *testing.T) { checkOrderedSearch(t, node(t)) })
	})
	t.Run("traffic and audit", func(t *testing.T) {
		virtual.Run(t, func(t *testing.T) { checkObservers(t, node(t)) })
	})
}

// keyspaceAfter returns what follows a text in INFO KEYSPACE. It asks again if the reply took a second, after which
// INFO stops counting.
func (w *wire) keyspaceAfter(want string) string {
	w.t.Helper()
	for until := time.Now().Add(startTime); ; {
		began := time.Now()
		w.send("info keyspace\r\n")
		got := w.answer()
		if _, rest, found := strings.Cut(got, want); found {
			return rest
		}
		if time.Since(began) < time.Second || began.After(until) {
			w.t.Fatalf("INFO: got %q, want %q", got, want)
		}
	}
}

// checkCreation: reads, and writes that change nothing, do not create buckets.
func checkCreation(t *testing.T, store redis.Store) {
	addr := serve(t, redis.Config{Store: store}).Addr().String()
	other := dial(t, serve(t, redis.Config{Store: store}).Addr().String()) // another node
	exists := func(want bool, names ...string) {
		t.Helper()
		for _, name := range names {
			if _, err := store.Buckets.OpenBucket(t.Context(), name); want && err != nil || !want && !errors.Is(err, kv.ErrNoSuchStore) {
				t.Errorf("bucket %q: got %v, want that it exists: %v", name, err, want)
			}
		}
	}
	w := dial(t, addr)
	w.expect("select 1\r\nget a\r\nmget a b\r\nexists a\r\nttl a\r\ndbsize\r\nkeys *\r\nscan 0\r\nflushdb\r\ndel a\r\nset a 1 xx\r\ngetdel a\r\nexpire a 9\r\n",
		"+OK", "$-1", "*2\r\n$-1\r\n$-1", ":0", ":-2", ":0", "*0", "*2\r\n$1\r\n0\r\n*0", "+OK", ":0", "$-1", "$-1", ":0")
	reader := dial(t, serve(t, redis.Config{Store: store, Authenticate: func(context.Context, string, string) (redis.Access, error) {
		return access{kv.Grants{{Role: kv.RoleRead, Bucket: "redis"}}}, nil
	}}).Addr().String())
	reader.expect("auth a b\r\nwatch a\r\nmulti\r\nget a\r\nexec\r\n", "+OK", "+OK", "+OK", "+QUEUED", "*1\r\n$-1")
	w.expect("get "+strings.Repeat("k", 5000)+"\r\n", "$-1")
	subscriber := dial(t, addr)
	subscriber.expect("psubscribe __keyspace@*__:*\r\n", "*3\r\n$10\r\npsubscribe\r\n$16\r\n__keyspace@*__:*\r\n:1")
	exists(false, "redis", "redis-1", "redis-2", "redis-3", "redis-4")

	// Each kind of write creates the bucket. Then the other node sees it, and subscribers miss nothing.
	other.expect("select 1\r\nget a\r\nselect 2\r\nget a\r\nselect 3\r\nget a\r\n", "+OK", "$-1", "+OK", "$-1", "+OK", "$-1")
	w.expect("set a 1\r\nselect 2\r\nincr a\r\nselect 3\r\nappend a 1\r\n", "+OK", "+OK", ":1", "+OK", ":1")
	other.expect("select 1\r\nget a\r\nselect 2\r\nget a\r\nselect 3\r\nget a\r\n", "+OK", "$1\r\n1", "+OK", "$1\r\n1", "+OK", "$1\r\n1")
	other.keyspaceAfter("$108\r\n# Keyspace\r\ndb1:keys=1,expires=0,avg_ttl=0\r\ndb2:keys=1,expires=0,avg_ttl=0\r\ndb3:keys=1,expires=0,avg_ttl=0\r\n")
	other.expect("set brief 1 px 500000\r\n", "+OK")
	var ttl int
	if _, err := fmt.Sscanf(other.keyspaceAfter("db3:keys=2,expires=1,"), "avg_ttl=%d", &ttl); err != nil || ttl < 400_000 || ttl > 500_001 {
		t.Errorf("one of two keys expires in 500 s, INFO says %d ms, %v", ttl, err)
	}
	other.expect("del brief\r\n", ":1")
	exists(true, "redis-1", "redis-2", "redis-3")
	exists(false, "redis", "redis-4")
	var told []string
	for range 3 {
		told = append(told, subscriber.answer())
	}
	slices.Sort(told)
	for i, channel := range []string{"__keyspace@1__:a", "__keyspace@2__:a", "__keyspace@3__:a"} {
		if want := message("*", "pmessage", "__keyspace@*__:*", channel, "set") + "\r\n"; told[i] != want {
			t.Errorf("got %q, want %q", told[i], want)
		}
	}

	// WATCH creates it too, so that even the first transaction notices a key that came and went, and no other.
	w.expect("select 4\r\nwatch a\r\nmulti\r\nset a 1\r\nexec\r\nselect 0\r\nwatch a\r\n", "+OK", "+OK", "+OK", "+QUEUED", "*1\r\n+OK", "+OK", "+OK")
	other.expect("select 0\r\nset a 1\r\ndel a\r\n", "+OK", "+OK", ":1")
	w.expect("multi\r\nset a 1\r\nexec\r\n", "+OK", "+QUEUED", "*-1")
	w.expect("psubscribe __keyevent@*__:expired\r\n", "*3\r\n$10\r\npsubscribe\r\n$22\r\n__keyevent@*__:expired\r\n:1")
}

// checkFlushAll: databases that the user may not write keep their keys.
func checkFlushAll(t *testing.T, store redis.Store) {
	all := dial(t, serve(t, redis.Config{Store: store}).Addr().String())
	all.expect("set a 0\r\nselect 1\r\nset a 1\r\nselect 2\r\nset a 2\r\n", "+OK", "+OK", "+OK", "+OK", "+OK")
	w := dial(t, serve(t, redis.Config{Store: store, Authenticate: func(context.Context, string, string) (redis.Access, error) {
		return access{kv.Grants{{Role: kv.RoleRead, Bucket: "redis"}, {Role: kv.RoleWrite, Bucket: "redis-1"}}}, nil
	}}).Addr().String())
	w.expect("auth a b\r\nflushall sync\r\nget a\r\n", "+OK", "+OK", "$1\r\n0")
	all.expect("get a\r\nselect 1\r\nget a\r\n", "$1\r\n2", "+OK", "$-1")
}

// silentAccess fails the test if a refusal would be counted and logged.
type silentAccess struct {
	access
	t *testing.T
}

func (a silentAccess) Allows(bucket string, write bool) error {
	err := a.access.Allows(bucket, write)
	if err != nil {
		a.t.Errorf("a refusal is logged: %v", err)
	}
	return err
}

// checkKeyspaceGrants: INFO leaves out the databases that the user may not read.
func checkKeyspaceGrants(t *testing.T, store redis.Store) {
	cfg := redis.Config{Store: store, Databases: map[int]string{0: "hidden", 1: "shown"}}
	dial(t, serve(t, cfg).Addr().String()).expect("set a 0\r\nselect 1\r\nset a 1\r\n", "+OK", "+OK", "+OK")
	cfg.Authenticate = func(context.Context, string, string) (redis.Access, error) {
		return silentAccess{access{kv.Grants{{Role: kv.RoleRead, Bucket: "shown"}}}, t}, nil
	}
	w := dial(t, serve(t, cfg).Addr().String())
	w.expect("auth a b\r\n", "+OK")
	if rest := w.keyspaceAfter("# Keyspace\r\ndb1:keys=1,"); strings.Contains(rest, "db") {
		t.Errorf("got %q after the only readable database", rest)
	}
}

// TestRunID: each process has its own run id, so that clients notice a restart.
func TestRunID(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s := serve(t, redis.Config{Store: newMemoryStore().store()})
		id := func(s *redis.Server) string {
			w := dial(t, s.Addr().String())
			w.send("info server\r\n")
			found := regexp.MustCompile(`(?m)^run_id:([0-9a-f]{40})\r$`).FindStringSubmatch(w.answer())
			if found == nil {
				t.Fatal("INFO has no run_id")
			}
			return found[1]
		}
		if first, again, other := id(s), id(s), id(serve(t, redis.Config{Store: newMemoryStore().store()})); first != again || first == other {
			t.Errorf("got %s and %s of one server, and %s of another", first, again, other)
		}
	})
}

// TestSharedBuckets: two database numbers may share a bucket, but then neither can clear it.
func TestSharedBuckets(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		var log strings.Builder
		s := serve(t, redis.Config{
			Store: newMemoryStore().store(), Databases: map[int]string{0: "redis", 1: "redis"},
			Logger: slog.New(slog.NewTextHandler(&log, nil)),
		})
		if want := `setting=redis_databases bucket=redis databases="[0 1]"`; strings.Count(log.String(), want) != 1 {
			t.Errorf("got log %q, want %q once", log.String(), want)
		}
		w := dial(t, s.Addr().String())
		w.expect("set a 1\r\nselect 1\r\nflushdb\r\nget a\r\n", "+OK", "+OK",
			"-ERR FLUSHDB would also clear other databases, as the setting redis_databases gives them the same bucket: redis", "$1\r\n1")
	})
}

// TestDatabasesHaveOwnBuckets: no default bucket is one that another database was given.
func TestDatabasesHaveOwnBuckets(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s := serve(t, redis.Config{Store: newMemoryStore().store(), Databases: map[int]string{0: "redis-3", 4: "redis-5", 20: "other"}})
		w := dial(t, s.Addr().String())
		refused := func(db string) string {
			return "-ERR DB index is out of range: the setting redis_databases gives no bucket to database " + db
		}
		w.expect("select 3\r\nselect 5\r\nselect 16\r\nselect 4\r\nselect 15\r\nselect 20\r\nconfig get databases\r\n",
			refused("3"), refused("5"), refused("16"), "+OK", "+OK", "+OK", "*2\r\n$9\r\ndatabases\r\n$2\r\n21")
	})
}

// TestABucketWithoutHashTagsHasOtherData: unless it was configured or belongs to database 0.
func TestABucketWithoutHashTagsHasOtherData(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		m := newMemoryStore()
		m.id = 1
		refused := `-ERR bucket "redis-4" of database 4 has no hash tags, so it was not created for Redis clients: choose another one in the setting redis_databases`
		dial(t, serve(t, redis.Config{Store: m.store()}).Addr().String()).expect("select 4\r\nget a\r\nset a 1\r\nflushdb\r\n", "+OK", refused, refused, refused)
		w := dial(t, serve(t, redis.Config{Store: m.store(), Databases: map[int]string{4: "chosen", 5: "redis-4"}}).Addr().String())
		w.expect("set a 1\r\nselect 4\r\nset a 1\r\nselect 5\r\nset a 1\r\n", "+OK", "+OK", "+OK", "+OK", "+OK")
	})
}
