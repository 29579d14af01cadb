package workload

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/manykv/manykv/kv"
)

// redisCounts has several clients increment the same counters with commands that a node must read for: long pipelines
// of INCR with EXPIRE, and HINCRBY on fields that share hashes.
type redisCounts struct {
	redisClients
	expiring, fields counterPool
}

const (
	// countClients is the number of clients for each kind of counter.
	countClients = 3
	countPace    = 200 * time.Millisecond
	// bulkKeys is more than the 16 keys that a node commits separately. They are chosen from bulkCounters, so that
	// concurrent pipelines have a few in common: a node does not share a commit for keys with frequent conflicts.
	bulkKeys, bulkCounters = 24, 200
	// counterTTL, in seconds, is longer than any run.
	counterTTL = "2592000"
	// A pipeline increments countedFields of fieldCounters, of which a hash has fieldsOfHash.
	countedFields = 4
	fieldCounters = 12
	fieldsOfHash  = 4
)

// Run increments until running ends.
func (t *redisCounts) Run(ctx, running context.Context) error {
	return t.repeat(ctx, running, 2*countClients, countPace, func(ctx context.Context, c *redisClient) error {
		if c.id < countClients {
			return c.send(ctx, t.countExpiring(c))
		}
		return c.send(ctx, t.countFields(c))
	})
}

func (t *redisCounts) countExpiring(c *redisClient) *pipeline {
	p := new(pipeline)
	var counters []*sharedCounter
	for _, i := range c.rand.Perm(bulkCounters)[:bulkKeys] {
		counters = append(counters, t.expiring.counter(i, func(n int) cell { return cell{name: fmt.Sprint("expiring-", n)} }))
	}
	for _, counter := range append(counters, counters[0]) { // one of them twice
		p.count(counter)
		p.add(func(reply any, outcome kv.Outcome) error {
			if outcome == kv.OutcomeApplied && p.floors[counter] > 0 && reply != int64(1) {
				return fmt.Errorf("%w: EXPIRE did not find %s", errWrongValue, counter.name)
			}
			return nil
		}, "EXPIRE", counter.name, counterTTL)
	}
	p.get(nil, counters[:1])
	return p
}

func (t *redisCounts) countFields(c *redisClient) *pipeline {
	p := new(pipeline)
	var counters []*sharedCounter
	for range countedFields {
		counter := t.fields.counter(c.rand.IntN(fieldCounters), func(n int) cell {
			return cell{name: fmt.Sprint("counts-", n/fieldsOfHash), field: fmt.Sprint("field-", n%fieldsOfHash)}
		})
		p.count(counter)
		counters = append(counters, counter)
	}
	for _, counter := range counters {
		p.number(counter.cell, func(value int64) error { return counter.read(value, p.floors[counter]) })
	}
	return p
}

// Judge reads all counters.
func (t *redisCounts) Judge(ctx context.Context, route Route) error {
	var reads finalReads
	for _, c := range slices.Concat(t.expiring.all, t.fields.all) {
		reads.number(c.cell, c.final)
	}
	return reads.judge(ctx, route)
}

func (t *redisCounts) String() string { return "shared counters and fields: " + t.figures("commands") }
