package interop

import (
	"fmt"
	"maps"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

// TestRedis uses one cluster for everything, because its start takes the longest.
func TestRedis(t *testing.T) {
	c := start(t)
	all := clients(t)
	t.Run("use", func(t *testing.T) {
		for name, one := range all {
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				one.check(t, endpoint{addr: c.addr(1)})
			})
		}
		if installed(t, "redlock") {
			t.Run("libraries for Node", func(t *testing.T) {
				t.Parallel()
				addrs := []string{c.addr(1), c.addr(2), c.addr(3)}
				script{"node", "testdata/libraries.js"}.check(t, endpoint{addr: strings.Join(addrs, ",")})
			})
		}
		t.Run("redis-cli", func(t *testing.T) { checkCLI(t, c) })
		t.Run("redis-cli subscribes", func(t *testing.T) { checkSubscription(t, c) })
		t.Run("redis-benchmark", func(t *testing.T) { checkBenchmark(t, c) })
	})
	t.Run("programs", func(t *testing.T) { checkPrograms(t, c) })
	// Nobody notices that other nodes die, although the first one leads the database, and the second succeeds it.
	t.Run("leaders are killed", func(t *testing.T) {
		got := count(t, c, all, "leaders", false, func() {
			for _, node := range []int{1, 2} {
				c.kill(node)
				time.Sleep(time.Second)
				c.restart(node)
			}
		})
		if bad := got.Incr.Unknown + got.Incr.Failed + got.Lock.Unknown + got.Lock.Failed; bad > 0 {
			t.Errorf("%d calls failed, want none", bad)
		}
	})
	t.Run("the node of the clients is killed", func(t *testing.T) {
		count(t, c, all, "own", true, func() {
			c.kill(follower)
			time.Sleep(time.Second)
			c.restart(follower)
		})
	})
	t.Run("caches", func(t *testing.T) { checkCaches(t, c) })
	t.Run("TLS and users", func(t *testing.T) { checkUsers(t, c, all) })
}

// counters is how many keys are counted in.
const counters = 12

func counter(keys, kind string, i int) string { return fmt.Sprintf("%s:%s:%d", keys, kind, i) }

// count lets all clients increment the same counters while faults are done. No increment is lost, and
// none made twice.
func count(t *testing.T, c *cluster, all map[string]client, keys string, once bool, faults func()) (total counted) {
	stops, made := make(map[string]func() counted), make(map[string]*progress)
	for name, one := range all {
		made[name] = new(progress)
		stops[name] = one.count(t, endpoint{addr: c.addr(follower)}, keys, once, made[name])
	}
	if path, err := exec.LookPath("redis-cli"); err == nil {
		made["redis-cli"] = new(progress)
		stops["redis-cli"] = countCLI(t, c, path, keys, made["redis-cli"])
	}
	c.awaitIncrements(made)
	faults()
	c.awaitIncrements(made)
	for _, name := range slices.Sorted(maps.Keys(stops)) {
		got := stops[name]()
		t.Logf("%s: %+v", name, got)
		total.Incr.add(got.Incr)
		total.Lock.add(got.Lock)
	}
	for kind, want := range map[string]sums{"incr": total.Incr, "lock": total.Lock} {
		sum := 0
		for i := range counters {
			n, err := strconv.Atoi(strings.TrimSpace(c.do("get", "redis", counter(keys, kind, i))))
			must(t, err)
			sum += n
		}
		if sum < want.Made || sum > want.Made+want.Unknown {
			t.Errorf("%s: the sum is %d, want %d to %d", kind, sum, want.Made, want.Made+want.Unknown)
		}
	}
	return total
}

// awaitIncrements waits until each client has made several more increments of each kind, and so is connected.
func (c *cluster) awaitIncrements(made map[string]*progress) {
	c.t.Helper()
	for name, p := range made {
		wantIncr, wantLock := p.incr.Load()+10, p.lock.Load()+5
		if name == "redis-cli" { // it takes no locks
			wantLock = 0
		}
		c.await(name+" counts", func() error {
			if incr, lock := p.incr.Load(), p.lock.Load(); incr < wantIncr || lock < wantLock {
				return fmt.Errorf("%d increments by INCR and %d under a lock, want %d and %d", incr, lock, wantIncr, wantLock)
			}
			return nil
		})
	}
}

// secretIn returns the secret that `manykv user add` has printed.
func secretIn(t *testing.T, out string) string {
	at := strings.Index(out, "mkv_")
	if at < 0 {
		t.Fatalf("no secret in %s", out)
	}
	return strings.Fields(out[at:])[0]
}

// checkUsers has the clients connect with TLS to a node that wants it, as users.
func checkUsers(t *testing.T, c *cluster, all map[string]client) {
	c.kill(3)
	c.restart(3, "--redis-tls")
	c.do("user", "add", "client", "--role", "admin", "--bucket", "*")
	named := secretIn(t, c.do("user", "add", "shop", "--role", "write", "--bucket", "redis", "--secret"))
	unnamed := secretIn(t, c.do("user", "add", "default", "--role", "read", "--bucket", "redis", "--secret"))
	ca := c.file("certs/ca.crt")
	t.Run("clients", func(t *testing.T) {
		for name, one := range all {
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				one.check(t, endpoint{addr: c.addr(3), ca: ca, user: "shop", secret: named})
			})
		}
	})
	t.Run("redis-cli", func(t *testing.T) {
		port := strconv.Itoa(c.port + 2)
		args := []string{"-p", port, "--tls", "--cacert", ca, "--no-auth-warning"}
		equal(t, "with a name", printed(t, "", "redis-cli", append(args, "--user", "shop", "-a", named, "set", "cli:a", "1")...), "OK\n")
		equal(t, "without a name", printed(t, "", "redis-cli", append(args, "-a", unnamed, "get", "cli:a")...), "1\n")
		for want, more := range map[string][]string{
			"NOPERM":    {"-a", unnamed, "set", "cli:a", "2"},
			"WRONGPASS": {"-a", "wrong", "get", "cli:a"},
			"NOAUTH":    {"get", "cli:a"},
		} {
			if out := printed(t, "", "redis-cli", append(args, more...)...); !strings.Contains(out, want) {
				t.Errorf("%q: got %s, want %s", more, out, want)
			}
		}
	})
}
