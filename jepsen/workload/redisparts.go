package workload

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/kv"
)

// NewRedis returns the task redis. Released versions have neither hashes nor its rules of order.
func NewRedis(addrs []string, seed uint64) Task {
	return taskParts{
		&redisIncrements{Addrs: addrs, Callers: 4, Seed: seed},
		&redisSignals{redisClients: redisClients{addrs: addrs, seed: seed + 1}},
		&redisCounts{redisClients: redisClients{addrs: addrs, seed: seed + 2}},
		&redisRecords{redisClients: redisClients{addrs: addrs, seed: seed + 3}},
	}
}

// taskParts is a task that consists of others, which use different keys of one bucket.
type taskParts []Task

// Run runs all parts until running ends or one has failed.
func (t taskParts) Run(ctx, running context.Context) error {
	all, ctx := errgroup.WithContext(ctx)
	for _, part := range t {
		all.Go(func() error { return part.Run(ctx, running) })
	}
	return all.Wait()
}

// Judge judges each part.
func (t taskParts) Judge(ctx context.Context, route Route) (err error) {
	for _, part := range t {
		err = errors.Join(err, part.Judge(ctx, route))
	}
	return err
}

// Done returns the number of operations of all parts.
func (t taskParts) Done() (n int) {
	for _, part := range t {
		n += part.Done()
	}
	return n
}

func (t taskParts) String() string {
	var texts []string
	for _, part := range t {
		texts = append(texts, part.String())
	}
	return strings.Join(texts, "; ")
}

// redisClients are the clients of a part of the task redis.
type redisClients struct {
	addrs    []string
	seed     uint64
	outcomes [kv.OutcomeApplied + 1]atomic.Int64 // number of commands with each outcome
}

// redisClient is one of them. It changes its node after a failure, and sometimes at random.
type redisClient struct {
	*redisClients
	id   int
	rand *rand.Rand
	node redisNode
}

// repeat has n clients call work at each multiple of pace, so that their commands meet, until running ends.
func (r *redisClients) repeat(ctx, running context.Context, n int, pace time.Duration, work func(context.Context, *redisClient) error) error {
	all, ctx := errgroup.WithContext(ctx)
	for id := range n {
		c := &redisClient{redisClients: r, id: id, rand: rand.New(rand.NewPCG(r.seed, uint64(id))), node: redisNode{database: "1"}} // see RedisDatabases
		all.Go(func() (err error) {
			for err == nil && running.Err() == nil && ctx.Err() == nil {
				err = work(ctx, c)
				wait.For(running, time.Until(time.Now().Truncate(pace).Add(pace)))
			}
			return errors.Join(err, c.node.close())
		})
	}
	return all.Wait()
}

// send sends a pipeline and checks the replies.
func (c *redisClient) send(ctx context.Context, p *pipeline) error {
	if len(p.commands) == 0 {
		return nil
	}
	if c.rand.IntN(pipelinesOfNode) == 0 {
		if err := c.node.close(); err != nil {
			return err
		}
	}
	if c.node.conn == nil {
		c.node.addr = c.addrs[c.rand.IntN(len(c.addrs))]
	}
	_, err := p.send(ctx, &c.node, &c.outcomes)
	return err
}

// Done returns the number of commands that succeeded.
func (r *redisClients) Done() int { return int(r.outcomes[kv.OutcomeApplied].Load()) }

// figures describes the outcomes of the commands.
func (r *redisClients) figures() string {
	return fmt.Sprintf("%d commands succeeded, %d were refused or not sent, %d of unknown outcome",
		r.Done(), r.outcomes[kv.OutcomeNotApplied].Load(), r.outcomes[kv.OutcomeUnknown].Load())
}

// cell is where a number is stored: in a string, or in a field of a hash.
type cell struct {
	name  string
	field string // empty for a string
}

// command returns the words of the command for a string, or of that for a field.
func (c cell) command(forString, forField string, args ...string) []string {
	if c.field == "" {
		return append([]string{forString, c.name}, args...)
	}
	return append([]string{forField, c.name, c.field}, args...)
}

func (c cell) String() string { return strings.TrimSpace(c.name + " " + c.field) }

// value returns what GET or HGET would find in an item, which is nil if the key is missing.
func (c cell) value(item *kv.Item) (any, error) {
	switch {
	case item == nil:
		return nil, nil
	case (item.Type == kv.TypeHash) != (c.field != ""):
		return nil, fmt.Errorf("%w: %s is a %v", errWrongRecord, c.name, item.Type)
	case c.field == "":
		return string(item.Value), nil
	}
	fields, err := kv.DecodeHash(item.Value)
	for _, f := range fields {
		if string(f.Name) == c.field {
			return string(f.Value), nil
		}
	}
	return nil, err
}

// finalReads are reads after the faults, and their checks. The zero value has none.
type finalReads struct {
	names  []string
	checks []func(*kv.Item) error // one for each name; a missing key is nil
}

func (f *finalReads) add(name string, check func(*kv.Item) error) {
	f.names, f.checks = append(f.names, name), append(f.checks, check)
}

// number adds a read of a number.
func (f *finalReads) number(c cell, read func(int64) error) {
	f.add(c.name, func(item *kv.Item) error {
		value, err := c.value(item)
		if err != nil {
			return err
		}
		return readNumber(value, read)
	})
}

// judge makes the reads through a route.
func (f *finalReads) judge(ctx context.Context, route Route) error {
	const page = 1000
	checks := f.checks
	for names := range slices.Chunk(f.names, page) {
		items, err := route.Bucket.Items(ctx, names)
		if err != nil {
			return err
		}
		for i, item := range items {
			if err := checks[i](item); err != nil {
				return err
			}
		}
		checks = checks[len(names):]
	}
	return nil
}
