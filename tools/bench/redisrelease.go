package main

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"strings"
	"time"

	"github.com/manykv/manykv/internal/wait"
)

// bench-redis-release compares the Redis port with that of a release, both with default settings. It has its own
// client, because redis-benchmark can neither mix commands nor use several nodes.

const (
	hotKeys = 100
	// backlogTime lets a cluster finish its background work before the other one is measured.
	backlogTime = 200 * time.Millisecond
)

// releaseRows has the reads first, because writes leave compactions behind.
var releaseRows = list{"mget", "set", "set-pipeline", "mixed", "hot", "hot-all-nodes", "del", "mset"}

// releaseRow is a load in which each connection sends a pipeline, and waits for its replies.
type releaseRow struct {
	title              string
	connections, nodes int
	// pipelines has those from which a connection chooses. Their replies must have as many lines as those that they want.
	pipelines []*idiom
	refill    *idiom // sent before each pipeline and not timed, unless nil
}

func newReleaseRow(o *options, name string) *releaseRow {
	const depth, batch, deletes = 16, 100, 200
	value := strings.Repeat("x", o.value)
	anyKey := func(int) string { return portKey(rand.IntN(o.keys)) }
	row := func(title string, commands, keysOfCommand int, add func(m *idiom, i int)) *releaseRow {
		r := &releaseRow{title: title, connections: benchmarkClients, nodes: 1}
		for range max(1, o.keys/commands/keysOfCommand) {
			r.pipelines = append(r.pipelines, newIdiom(title, nil, nil, commands, add))
		}
		return r
	}
	set := func(m *idiom, i int) { m.add("+OK", "SET", anyKey(i), value) }
	count := func(m *idiom, _ int) { m.add(":1", "HINCRBY", fmt.Sprint("hot:", rand.IntN(hotKeys)), "n", 1) }
	switch name {
	case "mget":
		reply := fmt.Sprint("*", batch, strings.Repeat("\r\n"+bulk(value), batch))
		return row("`MGET` of 100 keys", 1, batch, func(m *idiom, _ int) { m.add(reply, withKeys("MGET", batch, anyKey)...) })
	case "mset":
		return row("`MSET` of 100 keys", 1, batch, func(m *idiom, _ int) { m.add("+OK", withKeys("MSET", batch, anyKey, value)...) })
	case "set":
		return row("`SET`", 1, 1, set)
	case "set-pipeline":
		return row("pipelines of 16 `SET`", depth, 1, set)
	case "mixed":
		return row("pipelines of 16 `GET` or `SET`, chosen at random", depth, 1, func(m *idiom, i int) {
			if rand.IntN(2) == 0 {
				set(m, i)
			} else {
				m.add(bulk(value), "GET", anyKey(i))
			}
		})
	case "hot":
		return row("pipelines of 16 `HINCRBY` on 100 hot keys", depth, 1, count)
	case "hot-all-nodes":
		r := row("pipelines of 16 `HINCRBY` on 100 hot keys, through all nodes", depth, 1, count)
		r.nodes = nodes
		return r
	}
	key := func(i int) string { return "deleted:" + portKey(i) }
	r := &releaseRow{title: "a pipeline of 200 `DEL`, on one connection", connections: 1, nodes: 1, refill: new(idiom)}
	r.pipelines = []*idiom{newIdiom(r.title, nil, nil, deletes, func(m *idiom, i int) { m.add(":1", "DEL", key(i)) })}
	r.refill.add("+OK", withKeys("MSET", deletes, key, value)...)
	return r
}

func runRedisRelease(ctx context.Context, o *options, about *report) error {
	if err := o.rows.check("rows", releaseRows); err != nil {
		return err
	}
	var table strings.Builder
	table.WriteString("| load | manykv | release | ÷ |\n|---|--:|--:|--:|\n")
	err := withFilledPort(ctx, o, about, current, func(mine *deployment) error {
		return withFilledPort(ctx, o, about, released, func(theirs *deployment) error {
			for _, name := range o.rows {
				r := newReleaseRow(o, name)
				rates, err := r.compare(ctx, o, map[string][]string{current: mine.redis, released: theirs.redis})
				if err != nil {
					return fmt.Errorf("%s: %w", name, err)
				}
				fmt.Fprintf(&table, "| %s | %s | %s | %s |\n",
					r.title, thousands(median(rates[current])), thousands(median(rates[released])), ratioOf(rates[current], rates[released]))
			}
			return nil
		})
	})
	if err != nil {
		return err
	}
	return o.publish("redis-release", fmt.Sprintf(
		"%s%d connections, values of %d bytes, %d keys; %v of each cluster in turn, %d rounds, each through another node. Requests or pipelines per second, and medians of the ratios.\n\n%s",
		about.heading(), benchmarkClients, o.value, o.keys, o.duration, o.rounds, &table))
}

// compare returns the rates of each store by round. Rounds use the nodes in turn, because only one of them leads a
// database of one slot.
func (r *releaseRow) compare(ctx context.Context, o *options, addrs map[string][]string) (map[string][]float64, error) {
	rates := make(map[string][]float64)
	for round, store := range inTurn(o.rounds+1, list{current, released}) { // the first round is a warm-up
		if err := pause(ctx, backlogTime); err != nil {
			return nil, err
		}
		each, errs := make([]float64, r.connections), make([]error, r.connections)
		wait.EachLimited(r.connections, r.connections, func(i int) {
			each[i], errs[i] = r.rate(ctx, addrs[store][(round+i%r.nodes)%nodes], o.duration)
		})
		var rate float64
		for i := range each {
			if errs[i] != nil {
				return nil, fmt.Errorf("%s: %w", store, errs[i])
			}
			rate += each[i]
		}
		if round > 0 {
			rates[store] = append(rates[store], rate)
			progress("%s: round %d, %-8s %9.1f/s", r.title, round, store, rate)
		}
	}
	return rates, nil
}

// rate returns the pipelines per second of one connection.
func (r *releaseRow) rate(ctx context.Context, addr string, duration time.Duration) (float64, error) {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
	if err != nil {
		return 0, err
	}
	defer func() { _ = conn.Close() }() // all replies have been read, or there is an error already
	replies, end := bufio.NewReaderSize(conn, 64<<10), time.Now().Add(duration)
	err = conn.SetDeadline(end.Add(callTimeout))
	var busy time.Duration
	n := 0
	for ; err == nil && (n == 0 || time.Now().Before(end)); n++ {
		if r.refill != nil {
			err = r.refill.exchange(conn, replies)
		}
		began := time.Now()
		err = errors.Join(err, r.pipelines[rand.IntN(len(r.pipelines))].exchange(conn, replies))
		busy += time.Since(began)
	}
	return float64(n) / busy.Seconds(), err
}

// exchange sends the pipeline, and reads as many lines as it wants. None may be an error.
func (m *idiom) exchange(conn net.Conn, replies *bufio.Reader) error {
	_, err := conn.Write(m.request)
	for lines := bytes.Count(m.want, []byte("\n")); lines > 0 && err == nil; lines-- {
		var line []byte
		if line, err = replies.ReadSlice('\n'); err == nil && line[0] == '-' {
			err = errors.New(strings.TrimSpace(string(line)))
		}
	}
	return err
}
