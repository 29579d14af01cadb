package interop

import (
	"bytes"
	"context"
	"fmt"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/logging"
)

// incrementer is a program that increments a key until stop is called.
type incrementer struct {
	key   string   // grows while it runs
	other []string // more keys that it increments
	stop  func() sums
}

// TestRedisFailover runs Sentinel clients while each node in turn is stopped or killed.
func TestRedisFailover(t *testing.T) {
	logging.Disable() // go-redis logs each attempt to reach a dead node
	c := start(t)
	e := endpoint{addr: c.addr(1) + "," + c.addr(2) + "," + c.addr(3), sentinels: true}
	var admin endpoint // for reading the counts
	t.Run("Sentinels know each other", func(t *testing.T) {
		s := redis.NewSentinelClient(&redis.Options{Addr: c.addr(1)})
		defer func() { must(t, s.Close()) }()
		c.await("node 1 names the others", func() error {
			others, err := s.Sentinels(t.Context(), "mymaster").Result()
			if len(others) != 2 || others[0]["ip"]+":"+others[0]["port"] != c.addr(2) {
				return fmt.Errorf("got %v: %w", others, err)
			}
			return nil
		})
	})
	t.Run("rolling restart", func(t *testing.T) {
		all := c.sentinelClients(t, e, "rolling", false)
		c.addTutorial(t, all)
		all["go-redis pipelines"] = countInPipelines(t, e)
		c.survive(t, admin, all, syscall.SIGTERM)
	})
	t.Run("a node without a majority names no master", func(t *testing.T) {
		s := redis.NewSentinelClient(&redis.Options{Addr: c.addr(1)})
		defer func() { must(t, s.Close()) }()
		answers := func(names bool) func() error {
			return func() error {
				got, err := s.GetMasterAddrByName(t.Context(), "mymaster").Result()
				if names && err != nil || !names && !redis.HasErrorPrefix(err, "IDONTKNOW") {
					return fmt.Errorf("got %v: %w", got, err)
				}
				return nil
			}
		}
		c.kill(2)
		c.kill(3)
		c.await("it names none", answers(false))
		c.run(c.manykv("server", "--config", c.file("n2.toml")))
		c.restart(3)
		c.await("it names itself", answers(true))
	})
	t.Run("kill -9", func(t *testing.T) {
		c.do("delete", "redis", "count:python")
		c.do("delete", "redis", "count:javascript")
		all := c.sentinelClients(t, e, "killed", true)
		c.addTutorial(t, all)
		c.survive(t, admin, all, syscall.SIGKILL)
	})
	t.Run("kill -9 with TLS and users", func(t *testing.T) {
		c.do("user", "add", "client", "--role", "admin", "--bucket", "*")
		e.user, e.secret = "shop", secretIn(t, c.do("user", "add", "shop", "--role", "write", "--bucket", "redis", "--secret"))
		e.ca = c.file("certs/ca.crt")
		for node := 1; node <= nodes; node++ {
			c.signal(node, syscall.SIGTERM)
			c.restart(node, "--redis-tls")
		}
		c.survive(t, endpoint{ca: e.ca, user: e.user, secret: e.secret}, c.sentinelClients(t, e, "secure", true), syscall.SIGKILL, "--redis-tls")
	})
}

// survive ends and restarts each node in turn. All programs must continue while it is down. In the end, each has counted
// exactly, except for increments that it has reported as unknown after a crash.
func (c *cluster) survive(t *testing.T, reader endpoint, all map[string]incrementer, signal syscall.Signal, flags ...string) {
	stored := func(node int, keys ...string) (sum int) {
		reader.addr = c.addr(node)
		r := goRedis{}.open(t, reader, redis.Options{})
		defer func() { must(t, r.Close()) }()
		for _, key := range keys {
			n, _ := r.Get(t.Context(), key).Int() // 0 while it is missing
			sum += n
		}
		return sum
	}
	progress := func(node int) {
		for name, one := range all {
			before := stored(node, one.key)
			c.await(name+" counts", func() error {
				if now := stored(node, one.key); now < before+2 { // one may have been under way
					return fmt.Errorf("%s is still %d", one.key, now)
				}
				return nil
			})
		}
	}
	progress(1)
	for node := 1; node <= nodes; node++ {
		c.signal(node, signal)
		began := time.Now()
		progress(node%nodes + 1)
		t.Logf("all programs had continued %v after the end of node %d", time.Since(began).Round(time.Millisecond), node)
		c.restart(node, flags...)
	}
	for name, one := range all {
		got := one.stop()
		sum := stored(1, append(one.other, one.key)...)
		t.Logf("%s: %d counted, %d unknown, %d stored", name, got.Made, got.Unknown, sum)
		if sum < got.Made || sum > got.Made+got.Unknown || signal == syscall.SIGTERM && got.Unknown > 0 {
			t.Errorf("%s has not counted exactly", name)
		}
	}
}

// sentinelClients starts the libraries. Unless once is set, they resend commands as they do by default.
func (c *cluster) sentinelClients(t *testing.T, e endpoint, keys string, once bool) map[string]incrementer {
	libraries := clients(t)
	delete(libraries, "node-redis") // the tutorial uses it
	if *jedis == "" {
		t.Log("left out: Jedis, which needs the flag -jedis")
	} else {
		libraries["Jedis"] = script{"java", "-cp", *jedis, "testdata/Count.java"}
	}
	all := make(map[string]incrementer)
	for name, library := range libraries {
		stop := library.count(t, e, keys+":"+name, once, new(progress))
		one := incrementer{key: counter(keys+":"+name, "incr", 0), stop: func() sums { return stop().Incr }}
		for i := 1; i < counters; i++ {
			one.other = append(one.other, counter(keys+":"+name, "incr", i))
		}
		all[name] = one
	}
	return all
}

// addTutorial starts the tutorial's programs with the loops that count.
func (c *cluster) addTutorial(t *testing.T, all map[string]incrementer) {
	if hasRedisPy(t) {
		source := strings.Join(c.tutorial(t, "python"), "")
		all["prices.py"] = countUntilEnter(t, "count:python", programCommand(t, python, "prices.py", source))
	}
	if installed(t, "redis") {
		const last = "await store.close();\n"
		blocks := c.tutorial(t, "javascript")
		source := strings.Replace(blocks[0], last, blocks[1]+last, 1)
		all["prices.mjs"] = countUntilEnter(t, "count:javascript", programCommand(t, "node", "prices.mjs", source))
	}
}

func countUntilEnter(t *testing.T, key string, cmd *exec.Cmd) incrementer {
	var out, log bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &log
	stdin, err := cmd.StdinPipe()
	must(t, err)
	must(t, cmd.Start())
	return incrementer{key: key, stop: func() (got sums) {
		_, _ = stdin.Write([]byte("\n")) // Wait reports why it has ended already
		ending := time.AfterFunc(startTime, func() { _ = cmd.Process.Kill() })
		defer ending.Stop()
		if err := cmd.Wait(); err != nil {
			t.Fatalf("%v\n%s", err, log.Bytes())
		}
		_, result, _ := strings.Cut(out.String(), "counted:")
		_, err := fmt.Sscanf(result, "%d unknown: %d", &got.Made, &got.Unknown)
		must(t, err)
		return got
	}}
}

// countInPipelines sends pipelines through one pool. go-redis resends all of a pipeline if a reply is missing.
func countInPipelines(t *testing.T, e endpoint) incrementer {
	const key = "pipelines"
	r := goRedis{}.open(t, e, redis.Options{})
	ctx, stop := context.WithCancel(t.Context())
	var workers sync.WaitGroup
	got := make([]sums, 4)
	for i := range got {
		workers.Go(func() {
			for ctx.Err() == nil {
				p := r.Pipeline()
				for range 1 + 1000*i {
					p.Incr(ctx, key)
				}
				replies, _ := p.Exec(t.Context()) // each reply has its own error
				for _, reply := range replies {
					got[i].note(t, "go-redis", reply.Err())
				}
			}
		})
	}
	return incrementer{key: key, stop: func() (total sums) {
		stop()
		workers.Wait()
		must(t, r.Close())
		for _, one := range got {
			total.add(one)
		}
		return total
	}}
}
