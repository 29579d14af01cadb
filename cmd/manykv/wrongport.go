package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/cluster"
	"github.com/manykv/manykv/cmd/internal/probe"
	"github.com/manykv/manykv/internal/exitcode"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/kv"
)

const (
	// probeAfter is how long a command waits for a node before it checks what else has the port.
	probeAfter = 200 * time.Millisecond
	// udpWait is how long it then waits for a node that has only the UDP port of that number.
	udpWait = 800 * time.Millisecond
)

const wrongPortHint = "use the port in a node's listen setting (" + cluster.DefaultPort + " by default), which 'manykv up' prints under ADDRESS"

// opener connects to a cluster, like client.Open.
type opener = func(context.Context, client.Config) (*client.Client, error)

// openChecked calls open, and gives up early if all addresses are HTTP or Redis ports. If the user has asked to wait,
// it only says so.
func (t *cli) openChecked(ctx context.Context, cfg client.Config, open opener) (*client.Client, error) {
	if cfg.Carrier == "quic" {
		cl, err := open(ctx, cfg)
		return cl, explainOpen(err, cfg.Addrs)
	}
	_, limited := ctx.Deadline()
	opening, stop := context.WithCancel(ctx)
	defer stop()
	var wrong []string
	var gaveUp bool
	var check sync.WaitGroup
	check.Go(func() {
		if !wait.For(opening, probeAfter) {
			return
		}
		wrong = wrongPorts(opening, cfg.Addrs)
		if len(wrong) < len(cfg.Addrs) || !wait.For(opening, udpWait) {
			return
		}
		gaveUp = !limited && !t.conn.timeoutSet
		if gaveUp {
			stop()
		} else {
			t.Err.Printf("%s; still waiting\n", strings.Join(wrong, "; "))
		}
	})
	cl, err := open(opening, cfg)
	stop()
	check.Wait()
	switch {
	case errors.Is(err, client.ErrNoAnswer) && len(wrong) > 0:
		return nil, exitcode.Hint(fmt.Errorf("%w: %s", explainOpen(err, cfg.Addrs), strings.Join(wrong, "; ")), wrongPortHint)
	case errors.Is(err, kv.ErrUnavailable) && gaveUp:
		return open(ctx, cfg) // a node has answered by UDP: its cluster may be starting
	default:
		return cl, explainOpen(err, cfg.Addrs)
	}
}

// wrongPorts describes the addresses at which HTTP or Redis servers answer.
func wrongPorts(ctx context.Context, addrs []string) []string {
	found := make([]string, len(addrs))
	wait.Each(slices.All(addrs), func(i int, addr string) {
		switch service := probe.Service(ctx, addr); service {
		case "":
		case "Redis":
			found[i] = addr + " is a Redis port"
		default:
			found[i] = addr + " is an " + service + " port"
		}
	})
	return slices.DeleteFunc(found, func(text string) bool { return text == "" })
}
