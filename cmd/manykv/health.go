package main

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/manykv/manykv/cmd/internal/server"
	"github.com/manykv/manykv/internal/exitcode"
)

const healthHelp = `Check the health of the node at --http (or MANYKV_HTTP), the address in the node's http
setting. Use it for container probes. 'manykv up --http 9400' sets it for the nodes of a
local cluster: 127.0.0.1:9400, 127.0.0.1:9401 and so on.

By default the command checks liveness: the process is running and no write to its disk
has failed. --ready checks readiness: the node can serve reads confirmed by a majority.

Exit codes: 0 healthy; 1 not healthy, or no response within --timeout; 2 usage error.`

func healthCommand(t *cli) *cobra.Command {
	var addr string
	var ready bool
	var timeout time.Duration
	cmd := &cobra.Command{
		Use:   "health",
		Short: "Check whether a node is healthy",
		Long:  healthHelp,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if !cmd.Flags().Changed("http") {
				addr, _ = t.lookupEnv("MANYKV_HTTP")
			}
			if addr == "" {
				return exitcode.Usagef("--http or MANYKV_HTTP is missing, want host:port as in the node's http setting; 'manykv up --http PORT' sets it for a local cluster")
			}
			ctx, cancel := context.WithTimeout(cmd.Context(), timeout)
			defer cancel()
			text, err := server.CheckHealth(ctx, addr, ready)
			if err != nil {
				return err
			}
			t.Out.Printf("%s", text)
			return nil
		},
	}
	f := cmd.Flags()
	f.StringVar(&addr, "http", "", "`host:port` of the node's metrics and health endpoints")
	f.BoolVar(&ready, "ready", false, "check readiness instead of liveness")
	f.DurationVar(&timeout, "timeout", 5*time.Second, "maximum time to wait for a response")
	return cmd
}
