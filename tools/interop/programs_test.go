package interop

import (
	"errors"
	"fmt"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/redis/go-redis/v9"
)

// checkPrograms runs ordinary programs on the cluster and on a real Redis, and compares what they print. They use no
// tags, connect to all nodes, and print only what Redis's guarantees make certain.
func checkPrograms(t *testing.T, c *cluster) {
	reference := c.startRedis(t)
	programs := map[string]func(*testing.T, []string) string{"go-redis": goPrograms}
	if installed(t, "redlock") {
		programs["Node"] = script{"node", "testdata/programs.js"}.printed
	}
	if hasRedisPy(t) {
		programs["redis-py"] = script{python, "testdata/programs.py"}.printed
	}
	for name, run := range programs {
		t.Run(name, func(t *testing.T) {
			want := run(t, []string{reference, reference, reference})
			if got := run(t, []string{c.addr(1), c.addr(2), c.addr(3)}); got != want || got == "" {
				t.Fatalf("got\n%s\nand with Redis\n%s", got, want)
			}
			t.Logf("both print\n%s", want)
		})
	}
}

// startRedis starts a real Redis and returns its address. Debian's redis-tools has the server under another name.
func (c *cluster) startRedis(t *testing.T) string {
	path, err := exec.LookPath("redis-server")
	if err != nil {
		path, err = exec.LookPath("redis-check-rdb")
	}
	if err != nil {
		t.Skip("nothing to compare with: Debian has Redis in redis-tools")
	}
	port := strconv.Itoa(freePorts(t, 1))
	cmd := exec.Command(path, "--port", port, "--bind", "127.0.0.1", "--save", "", "--dir", t.TempDir())
	cmd.Args[0] = "redis-server" // the program chooses its role by this name
	c.run(cmd)
	r := redis.NewClient(&redis.Options{Addr: "127.0.0.1:" + port})
	c.await("Redis answers", func() error { return r.Ping(t.Context()).Err() })
	must(t, r.Close())
	return r.Options().Addr
}

func (s script) printed(t *testing.T, addrs []string) string {
	out, err := s.command(t, endpoint{addr: strings.Join(addrs, ",")}, "").CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", addrs[0], err, out)
	}
	return string(out)
}

// goProgram has a client of each node.
type goProgram struct {
	*testing.T
	clients []*redis.Client
	out     strings.Builder
}

func goPrograms(t *testing.T, addrs []string) string {
	p := &goProgram{T: t}
	for _, addr := range addrs {
		r := redis.NewClient(&redis.Options{Addr: addr})
		defer func() { must(t, r.Close()) }()
		p.clients = append(p.clients, r)
	}
	p.transfers()
	p.publication()
	p.daprState()
	p.daprActors()
	return p.out.String()
}

func (p *goProgram) println(args ...any) { fmt.Fprintln(&p.out, args...) }

// together has all clients do some rounds at the same time.
func (p *goProgram) together(rounds int, work func(r *redis.Client, client, round int) error) {
	var all sync.WaitGroup
	errs := make([]error, len(p.clients))
	for i, r := range p.clients {
		all.Go(func() {
			for round := 0; round < rounds && errs[i] == nil; round++ {
				errs[i] = work(r, i, round)
			}
		})
	}
	all.Wait()
	must(p, errors.Join(errs...))
}

// transfers moves money under optimistic locks, and audits the accounts after each transfer.
func (p *goProgram) transfers() {
	ctx, accounts := p.Context(), []string{"go:ann", "go:bob", "go:eve"}
	var wrong atomic.Int64
	p.together(30, func(r *redis.Client, client, round int) error {
		from, to, amount := accounts[client], accounts[(client+1+round%2)%3], client+round
		err := error(redis.TxFailedErr)
		for errors.Is(err, redis.TxFailedErr) {
			err = r.Watch(ctx, func(tx *redis.Tx) error {
				old, err := tx.MGet(ctx, from, to).Result()
				if err != nil {
					return err
				}
				_, err = tx.TxPipelined(ctx, func(pipe redis.Pipeliner) error {
					pipe.Set(ctx, from, sum(old[0])-amount, 0)
					return pipe.Set(ctx, to, sum(old[1])+amount, 0).Err()
				})
				return err
			}, from, to)
		}
		balances, failed := r.MGet(ctx, accounts...).Result()
		if sum(balances...) != 0 {
			wrong.Add(1)
		}
		return errors.Join(err, failed)
	})
	p.println("transfers:", p.clients[0].MGet(ctx, accounts...), "wrong audits:", wrong.Load())
}

// sum adds the replies of MGET. Missing keys count as 0.
func sum(values ...any) (total int) {
	for _, value := range values {
		n, _ := strconv.Atoi(fmt.Sprint(value))
		total += n
	}
	return total
}

// publication replaces 400 KB of pages by MSET, or by renaming drafts in a transaction, while others read them.
func (p *goProgram) publication() {
	ctx, pages := p.Context(), []string{"go:home", "go:news", "go:shop", "go:help"}
	var torn atomic.Int64
	p.together(20, func(r *redis.Client, client, round int) (err error) {
		var pairs []any
		for _, page := range pages {
			pairs = append(pairs, page+strings.Repeat(":draft", client), strings.Repeat(fmt.Sprintf("%d:%02d ", client, round), 20_000))
		}
		if client < 2 {
			err = r.MSet(ctx, pairs...).Err()
		}
		if client == 1 && err == nil {
			_, err = r.TxPipelined(ctx, func(pipe redis.Pipeliner) error {
				for _, page := range pages {
					pipe.Rename(ctx, page+":draft", page)
				}
				return nil
			})
		}
		read, failed := r.MGet(ctx, pages...).Result()
		for _, text := range read {
			if text != read[0] {
				torn.Add(1)
			}
		}
		return errors.Join(err, failed)
	})
	p.println("torn pages:", torn.Load(), p.clients[2].Exists(ctx, "go:home", "go:home:draft"))
}

// Like Dapr's state store, these scripts keep a version beside the data, and fail unless the caller names it, or 0.
const (
	checkVersion = `local version = redis.call('hget', KEYS[1], 'version')
if version and ARGV[1] ~= '0' and ARGV[1] ~= version then error('another version of ' .. KEYS[1]) end `
	saveState   = checkVersion + `redis.call('hset', KEYS[1], 'data', ARGV[2]) return redis.call('hincrby', KEYS[1], 'version', 1)`
	deleteState = checkVersion + `return redis.call('del', KEYS[1])`
)

// daprState runs scripts in transactions. One that fails does not undo or stop the others.
func (p *goProgram) daprState() {
	ctx := p.Context()
	for i, version := range []int{0, 1, 1} {
		r := p.clients[i]
		results, _ := r.TxPipelined(ctx, func(pipe redis.Pipeliner) error { // each result has its error
			pipe.Do(ctx, "EVAL", saveState, 1, "app||order", version, i)
			pipe.Do(ctx, "EXPIRE", "app||order", 3600)
			pipe.Do(ctx, "EVAL", saveState, 1, "app||stock", 0, i)
			pipe.Do(ctx, "PERSIST", "app||stock")
			pipe.Do(ctx, "EVAL", deleteState, 1, "app||stock", 3)
			return nil
		})
		for _, result := range results {
			value, err := result.(*redis.Cmd).Result()
			p.println("dapr:", result.Name(), value, err)
		}
		p.println(r.HGetAll(ctx, "app||order"), r.HGetAll(ctx, "app||stock"), r.TTL(ctx, "app||order").Val() > 0)
	}
}

// daprActors saves two states together from all nodes. They must always have the same version and data.
func (p *goProgram) daprActors() {
	ctx, keys := p.Context(), []string{"app||actor||1||cart", "app||actor||1||total"}
	var mixed atomic.Int64
	p.together(30, func(r *redis.Client, client, _ int) error {
		save, read := r.TxPipeline(), r.TxPipeline()
		for _, key := range keys {
			save.Do(ctx, "EVAL", saveState, 1, key, 0, client)
		}
		cart, total := read.HGetAll(ctx, keys[0]), read.HGetAll(ctx, keys[1])
		_, errSave := save.Exec(ctx)
		_, errRead := read.Exec(ctx)
		if fmt.Sprint(cart.Val()) != fmt.Sprint(total.Val()) {
			mixed.Add(1)
		}
		return errors.Join(errSave, errRead)
	})
	p.println("mixed states:", mixed.Load(), p.clients[0].HGet(ctx, keys[0], "version"))
}
