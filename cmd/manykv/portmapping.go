package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/cmd/internal/status"
	"github.com/manykv/manykv/kv"
)

// Behind a port mapping, a client gets the map at its configured address, and then reaches none of
// the addresses in the map. Its errors look like those of an outage.

// minDiagnosed is the shortest --timeout after which a command spends seconds on finding the cause.
const minDiagnosed = time.Second

// directCommands call specific nodes, even with --through.
var directCommands = []string{"status", "check", "node", "shard", "user", "debug"}

func isDirect(cmd *cobra.Command) bool {
	path := strings.Fields(cmd.CommandPath())
	return len(path) > 1 && slices.Contains(directCommands, path[1])
}

// diagnoseMapping returns a hint if a command has failed because of a port mapping, or else "".
// It connects again, because the node that answered at first may have stopped since.
func (t *cli) diagnoseMapping(ctx context.Context, cmd *cobra.Command, failure error) string {
	dialed := t.dialed.Load()
	if dialed == nil || !errors.Is(failure, kv.ErrUnavailable) || dialed.Timeout < minDiagnosed {
		return ""
	}
	if dialed.Through && !isDirect(cmd) {
		return ""
	}
	cfg := *dialed
	cfg.Logger, cfg.Timeout = nil, defaultTimeout
	opening, cancel := context.WithTimeout(ctx, answerWait)
	defer cancel()
	c, err := client.Open(opening, cfg)
	if err != nil {
		return ""
	}
	v, err := status.Take(ctx, c)
	if errors.Join(err, c.Close()) != nil {
		return ""
	}
	return mappingHint(v, cfg.Addrs, isDirect(cmd))
}

// mappingHint returns a hint if only the configured addresses have answered for a view, or else "".
func mappingHint(v *status.View, configured []string, direct bool) string {
	mapped := slices.DeleteFunc(slices.Clone(configured), func(addr string) bool {
		return slices.ContainsFunc(v.Nodes, func(n status.Node) bool { return n.Addr == addr })
	})
	if len(mapped) == 0 || len(v.Nodes) == 0 || len(v.Unreachable()) < len(v.Nodes) {
		return ""
	}
	remedy := "use --through"
	if direct {
		remedy = "only data commands work, with --through: run this one on a node's host or in its pod"
	}
	return fmt.Sprintf("the cluster answers at %s, but not at the addresses that its nodes advertise, such as %s. "+
		"Behind a port mapping or a proxy, %s. Otherwise, correct the setting advertise",
		strings.Join(mapped, " or "), v.Nodes[0].Addr, remedy)
}
