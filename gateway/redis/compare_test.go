package redis_test

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/manykv/manykv/gateway/redis"
	"github.com/manykv/manykv/gateway/redis/realredis"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
)

var compareSeed = flag.Uint64("compare.seed", 0, "seed of the commands that are compared with Redis; 0: three fixed ones")

// TestAnswersAsRedis: the same commands get the same replies as from Redis, byte for byte.
func TestAnswersAsRedis(t *testing.T) {
	t.Parallel()
	testkit.SkipIfShort(t)
	theirs := realredis.Start(t)
	spread := serve(t, redis.Config{Store: spreadNode(t), Batches: true}).Addr().String()
	t.Run("one slot", func(t *testing.T) {
		compare(t, theirs, serve(t, redis.Config{Store: node(t)}).Addr().String(), generator{oneSlot: true}, 1, 2, 3)
	})
	t.Run("one tag", func(t *testing.T) { compare(t, theirs, spread, generator{tag: "{t}", oneSlot: true}, 4) })
	t.Run("any slots", func(t *testing.T) { compare(t, theirs, spread, generator{}, 5) })
}

// TestPipelinesAsRedis: long pipelines on many keys and tags, which the planner combines and reorders, get the same
// replies and leave the same data.
func TestPipelinesAsRedis(t *testing.T) {
	t.Parallel()
	testkit.SkipIfShort(t)
	theirs, oneSlot, spread := realredis.Start(t), node(t), spreadNode(t)
	for seed, cfg := range []redis.Config{
		{Store: oneSlot}, {Store: oneSlot}, {Store: oneSlot}, {Store: oneSlot, Limits: kv.Limits{BatchKeys: 50}},
		{Store: spread, Batches: true}, {Store: spread, Batches: true, TagOrder: true}, {Store: spread, Batches: true, TagOrder: true},
	} {
		a, b := dial(t, theirs), dial(t, serve(t, cfg).Addr().String())
		a.expect("flushall\r\n", "+OK")
		dial(t, serve(t, redis.Config{Store: cfg.Store}).Addr().String()).expect("flushall\r\n", "+OK")
		g := &generator{Rand: rand.New(rand.NewPCG(uint64(seed)+*compareSeed, 1)), spread: 3 + 20*(seed%2), onlyKeys: true, scripts: seed%3 != 1, oneSlot: !cfg.Batches}
		g.exchange(t, a, b, 8, func() int { return 300 })
		g.exchangeEverything(t, a, b)
	}
}

// compare sends random commands to both servers.
func compare(t *testing.T, theirs, ours string, g generator, seeds ...uint64) {
	if *compareSeed != 0 {
		seeds = []uint64{*compareSeed}
	}
	for _, seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			a, b := dial(t, theirs), dial(t, ours)
			g := g
			g.Rand = rand.New(rand.NewPCG(seed, 0))
			for _, w := range []*wire{a, b} {
				w.expect("flushall\r\n", "+OK")
			}
			if seed%2 == 0 {
				a.send("hello 3\r\n")
				b.send("hello 3\r\n")
				a.answer()
				b.answer()
			}
			g.exchange(t, a, b, 1000, func() int { return 1 + g.IntN(4)*g.IntN(4) })
		})
	}
}

// exchange sends random pipelines to Redis and to manykv, and compares the replies.
func (g *generator) exchange(t *testing.T, a, b *wire, pipelines int, length func() int) {
	var history []string
	for range pipelines {
		commands := make([][]string, length())
		var sent strings.Builder
		for i := range commands {
			commands[i] = g.command()
			sent.WriteString(encode(commands[i]...))
		}
		began := time.Now()
		a.send(sent.String())
		b.send(sent.String())
		for _, command := range commands {
			history = append(history, fmt.Sprintf("%.200q", command))
			want, got := a.answer(), b.answer()
			if !same(want, got, g.lag+lagSince(began)) {
				t.Fatalf("after\n  %s\nRedis answers\n  %.300q\nand manykv\n  %.300q", strings.Join(history[max(0, len(history)-20):], "\n  "), want, got)
			}
		}
		g.lag += lagSince(began)
	}
}

// exchangeEverything compares the data of all keys.
func (g *generator) exchangeEverything(t *testing.T, a, b *wire) {
	g.queue = [][]string{{"discard"}}
	for i := range g.spread {
		for _, name := range keyNames {
			for _, key := range []string{fmt.Sprint(name, i), fmt.Sprintf("{%d}%s", i, name)} {
				g.queue = append(g.queue, []string{"get", key}, []string{"hlen", key}, []string{"ttl", key})
			}
		}
	}
	g.exchange(t, a, b, 1, func() int { return len(g.queue) })
}

// lagSince returns by how much a busy machine may have moved the servers' expiry times apart: usually 0.
func lagSince(sent time.Time) time.Duration { return time.Since(sent).Truncate(100 * time.Millisecond) }

// same compares replies. Seconds may differ by one and the lag, because the servers do not execute a command at the
// same instant.
func same(want, got string, lag time.Duration) bool {
	tolerance := 1 + int(lag.Round(time.Second).Seconds())
	a, b := strings.Split(want, "\r\n"), strings.Split(got, "\r\n")
	return slices.EqualFunc(a, b, func(a, b string) bool {
		m, err := strconv.Atoi(strings.TrimPrefix(a, ":"))
		n, err2 := strconv.Atoi(strings.TrimPrefix(b, ":"))
		return a == b || err == nil && err2 == nil && a[0] == ':' && b[0] == ':' && min(m, n) > 1000 && max(m-n, n-m) <= tolerance
	})
}

type generator struct {
	*rand.Rand
	tag     string // prefix of all keys
	oneSlot bool   // all keys can be changed together
	multi   bool   // a transaction is open
	ends    int
	queue   [][]string // the commands that must follow
	lag     time.Duration

	spread   int  // how many variants of each key, and how many tags, there are; 0: only the prefix
	onlyKeys bool // few commands that end a pipeline
	scripts  bool // half of the commands on keys are called by scripts
	last     string
}

func (g *generator) pick(of ...string) string { return of[g.IntN(len(of))] }

func (g *generator) key() string {
	switch name := g.pick(keyNames...); {
	case g.spread == 0:
		return g.tag + name
	case g.last != "" && g.IntN(3) == 0:
	case g.IntN(2) == 0:
		g.last = fmt.Sprint(name, g.IntN(g.spread))
	default:
		g.last = fmt.Sprintf("{%d}%s", g.IntN(g.spread), name)
	}
	return g.last
}

var keyNames = []string{"a", "b", "c", "d", "\xff\xc3", "é"}

func (g *generator) field() string { return g.pick("f", "g", "", "\xff\r\n") }

// short returns a value for a hash. Redis keeps the order of fields only while they are short.
func (g *generator) short() string { return g.pick(g.number(), "hello", "", "a\x00b\r\n", "3.25") }

func (g *generator) number() string {
	return g.pick("0", "1", "-1", "2", "3", "10", "-10", "100", "9223372036854775807", "-9223372036854775808", "9223372036854775808",
		"007", "+5", " 1", "1.5", "-0", "x", "")
}

func (g *generator) value() string {
	return g.pick(g.number(), "hello", "", "a\x00b\r\n", strings.Repeat("long", 100), "3.25", "1e3", "-7", g.letters())
}

// letters returns a text with a small alphabet, which has many subsequences in common with others.
func (g *generator) letters() string {
	text := make([]byte, g.IntN(100))
	for i := range text {
		text[i] = "abcd"[g.IntN(4)]
	}
	return string(text)
}

func (g *generator) bit() string {
	return g.pick("0", "1", "7", "9", "100", "3000", "-1", "x", "4294967296")
}

// place returns a valid position of a byte or bit. With a missing key, Redis 7.0 ignores invalid positions, and newer
// versions do not.
func (g *generator) place() string {
	return g.pick("0", "1", "2", "5", "13", "-1", "-2", "-9", "1000", "-1000", "9223372036854775807", "-9223372036854775808")
}

// end is a time until a key ends: over an hour, or none at all. Each is another one, so that the
// milliseconds between two commands do not decide which is greater.
func (g *generator) end() string {
	g.ends++
	return g.pick(strconv.Itoa(5000+10*g.ends), strconv.Itoa(500_000-10*g.ends), "0", "-1", "x", "9223372036854775807", "9223372036854776", "99999999999999999", g.past())
}

// past returns a time that every command rejects or treats as past, near the limits of seconds and milliseconds.
func (g *generator) past() string {
	return g.pick("0", "-5", "-9223372036854775", "-9223372036854776", "-9223372036854775808", "-9223372036854775809", "9223372036854775808")
}

func (g *generator) word(s string) string {
	if g.IntN(3) == 0 {
		return strings.ToUpper(s)
	}
	return s
}

func (g *generator) command() []string {
	if len(g.queue) > 0 {
		c := g.queue[0]
		g.queue = g.queue[1:]
		return c
	}
	c := g.pickCommand()
	for g.multi && slices.Contains([]string{"select", "keys"}, c[0]) || // not allowed after MULTI
		g.onlyKeys && slices.Contains([]string{"select", "keys", "ping", "echo", "client", "nosuch", "unwatch", "discard"}, c[0]) ||
		!g.oneSlot && slices.Contains([]string{"rename", "renamenx", "copy", "msetnx", "watch"}, c[0]) {
		c = g.pickCommand()
	}
	name := c[0]
	if name == "select" { // our transactions cannot watch keys of another database
		g.queue = append(g.queue, c)
		return []string{"unwatch"}
	}
	if g.scripts && len(c) > 1 && g.IntN(2) == 0 && !slices.Contains(notInScripts, name) &&
		(g.oneSlot || !slices.Contains([]string{"mget", "mset", "del", "exists", "lcs"}, name)) {
		named := c[1]
		if tag, _, tagged := strings.Cut(named, "}"); tagged && g.IntN(8) == 0 {
			named = tag + "}other"
		}
		return append([]string{"eval", "return redis.pcall(unpack(ARGV))", "1", named}, c...)
	}
	c[0] = g.word(name)
	if g.IntN(40) == 0 && !g.onlyKeys && !strings.HasPrefix(name, "bit") { // too many or too few arguments
		if g.IntN(2) == 0 {
			c = append(c, g.key())
		} else {
			c = c[:1+g.IntN(len(c))]
		}
	}
	g.multi = name == "multi" || g.multi && name != "exec" && (name != "discard" || len(c) > 1)
	return c
}

func (g *generator) pickCommand() []string {
	k, v := g.key(), g.value()
	all := [][]string{
		{"get", k}, {"set", k, v}, {"set", k, v}, g.set(k, v), g.set(k, v), {"setnx", k, v}, {"setex", k, g.end(), v}, {"psetex", k, g.pick("9000000", "x", "9223372036854775807", "-9223372036854775808"), v},
		{"getset", k, v}, {"getdel", k}, {"getex", k}, {"getex", k, g.word("ex"), g.end()}, {"getex", k, g.pick("exat", "pxat"), g.pick("1", g.past())}, {"getex", k, "persist"}, {"append", k, v}, {"strlen", k},
		{"getrange", k, g.number(), g.number()}, {"setrange", k, g.pick("0", "1", "5", "20", "-1", "x"), v},
		{"substr", k, g.number(), g.number()}, {"lcs", k, g.key()}, {"lcs", k, g.key(), "len"}, {"lcs", k, g.key(), "idx", g.pick("withmatchlen", "idx", "len", "minmatchlen"), "minmatchlen", "2"},
		{"setbit", k, g.bit(), g.pick("0", "1", "1", "2")}, {"getbit", k, g.bit()},
		{"bitcount", k}, {"bitcount", k, g.place(), g.place()}, {"bitcount", k, g.place(), g.place(), g.pick("bit", "BYTE")},
		{"bitpos", k, g.pick("0", "1", "2")}, {"bitpos", k, g.pick("0", "1"), g.place()}, {"bitpos", k, g.pick("0", "1"), g.place(), g.place()},
		{"bitpos", k, g.pick("0", "1"), g.place(), g.place(), g.pick("bit", "BYTE")},
		{"mget", g.key(), k, g.key()}, {"mset", k, v, g.key(), g.value()}, {"msetnx", k, v, g.key(), g.value()},
		{"incr", k}, {"decr", k}, {"incrby", k, g.number()}, {"decrby", k, g.number()}, {"incrbyfloat", k, g.pick(g.number(), "0.1", "-2.5", "1e2", "3.0", "1e-3", "nan", "inf")},
		{"del", k, g.key()}, {"del", k}, {"unlink", k}, {"exists", k, k, g.key()}, {"touch", k}, {"type", k},
		{"rename", k, g.key()}, {"renamenx", k, g.key()}, {"copy", k, g.key()}, {"copy", k, g.key(), "replace"}, {"copy", k, g.key(), "db", "x"},
		{"expire", k, g.end()}, {"expire", k, g.end(), g.word(g.pick("nx", "xx", "gt", "lt", "no"))}, {"pexpire", k, g.pick("9000000", "9223372036854775807", "-9223372036854775808")}, {"expire", k, "5000", "nx", g.pick("gt", "nx")},
		{"expireat", k, g.pick("1", "4000000000", "x", g.past())}, {"pexpireat", k, g.pick("1", "4000000000000", g.past())},
		{"hset", k, g.field(), g.short()}, {"hset", k, g.field(), g.short(), g.field(), g.short()}, {"hmset", k, g.field(), g.short()}, {"hsetnx", k, g.field(), g.short()},
		{"hget", k, g.field()}, {"hmget", k, g.field(), g.field()}, {"hgetall", k}, {"hdel", k, g.field(), g.field()}, {"hexists", k, g.field()}, {"hlen", k},
		{"hrandfield", k, g.pick("0", "9", "x")}, {"hrandfield", k, "9", g.pick("WITHVALUES", "x")},
		{"hkeys", k}, {"hvals", k}, {"hstrlen", k, g.field()}, {"hincrby", k, g.field(), g.number()}, {"hincrbyfloat", k, g.field(), g.pick("0.1", "-2.5", "1e2", "x", "nan")},
		{"hscan", k, g.pick("0", "x")}, {"hscan", k, "0", g.pick("match", "count", "type"), g.pick("f*", "5", "0", "*")}, {"del", k},
		{"ttl", k}, {"ttl", k}, {"expiretime", k}, {"persist", k},
		{"ping"}, {"ping", v}, {"echo", v}, {"multi"}, {"exec"}, {"exec"}, {"discard"}, {"watch", k}, {"unwatch"},
		{"nosuch", k, v}, {"select", g.pick("0", "1", "15")}, {"client", "getname"}, {"client", "setname", g.pick("me", "a b", "")}, {"client", "nosuch"}, {"keys", g.pattern()},
	}
	return all[g.IntN(len(all))]
}

// pattern returns a pattern that matches at most one key, because the order of several is arbitrary.
func (g *generator) pattern() string {
	if g.tag == "" {
		return g.pick("[a]", "no*", `\a`, "*a", "[d-d]*", "")
	}
	return g.pick("{t}[a]", "no*", "{t}[^b-z]", `{t}\a`, "{t}[a", "*a", "?t?b", `{t}[\c]`, "{t}[]a]", "{t}[^]x", "[{]t}*d", "{t}[d-d]*", `{t}a\`, "{t}**b", "{t}[c-", `\{t}a*`, "{t}\xff?", "")
}

func (g *generator) set(k, v string) []string {
	c := []string{"set", k, v}
	for range g.IntN(3) {
		switch g.IntN(7) {
		case 0:
			c = append(c, g.word("nx"))
		case 1:
			c = append(c, "xx")
		case 2:
			c = append(c, "get")
		case 3:
			c = append(c, "keepttl")
		case 4:
			c = append(c, g.word("ex"), g.end())
		case 5:
			c = append(c, "pxat", g.pick("1", "4000000000000", g.past()))
		case 6:
			c = append(c, g.pick("px", "what"), "7000000")
		}
	}
	return c
}
