package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/manykv/manykv/internal/benchload"
	"github.com/manykv/manykv/tools/bench/adapter"
	"github.com/manykv/manykv/tools/bench/mix"
)

// runMix loads the pairs of --mix, and measures it.
func (o *options) runMix(ctx context.Context) error {
	var shape mix.Shape
	if err := json.Unmarshal([]byte(o.mix), &shape); err != nil {
		return err
	}
	store, err := o.openForMix(ctx)
	if err != nil {
		return err
	}
	g := mix.New(shape, store)
	if err := g.Fill(ctx); err != nil {
		return err
	}
	return measureOnRequest(g.Measure(ctx, o.mixWarmUp), func() (benchload.Result, error) {
		r, steady := g.MeasureSteady(ctx, o.Duration, o.mixMaxDuration)
		if !steady {
			fmt.Fprintf(os.Stderr, "load: the rate is not steady after %.0f s\n", r.Seconds)
		}
		return r, nil
	})
}

func (o *options) openForMix(ctx context.Context) (mix.Store, error) {
	if o.protocol == "go" {
		b, err := o.openBucket(ctx)
		return mix.Bucket(b), err
	}
	const connections = 64 // independent arrivals have no fixed number of callers
	var servers []adapter.Redis
	for addr := range strings.SplitSeq(o.addrs, ",") {
		c := redis.NewClient(&redis.Options{Addr: addr, PoolSize: connections, MaxRetries: -1, ReadTimeout: callTimeout})
		servers = append(servers, adapter.Redis{Client: c, Wait: o.wait})
	}
	return mix.Redis(servers), nil
}
