//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/manykv/manykv/jepsen"
)

func growthCommand() *cobra.Command {
	demo := jepsen.Demo{Progress: os.Stderr}
	var svg string
	cmd := &cobra.Command{
		Use:   "growth",
		Short: "Grow a cluster under load, and plot what clients see",
		Long: `Start three nodes on loopback and add more with 'manykv node add', one after the other, while a
client calls set-many and get-many at a fixed rate. Check that no call fails, that no write is
lost, and that the cluster splits and spreads its shards by itself. It does not need root.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return grow(cmd.Context(), demo, svg) },
	}
	f := cmd.Flags()
	f.StringVar(&demo.Program.Path, "binary", "bin/manykv", "path of the `program` manykv")
	f.IntVar(&demo.Nodes, "nodes", 12, "number of nodes in the end")
	f.DurationVar(&demo.Step, "step", 10*time.Second, "minimum time between two new nodes")
	f.IntVar(&demo.Pace, "pace", 8, "calls of set-many per second; there are four of get-many for each")
	f.StringVar(&svg, "svg", "bin/growth.svg", "`file` for the plots")
	return cmd
}

// grow runs the demo. It keeps the nodes' logs and data if it fails.
func grow(ctx context.Context, demo jepsen.Demo, svg string) (err error) {
	if err := os.MkdirAll(filepath.Dir(svg), 0o755); err != nil {
		return err
	}
	if demo.Dir, err = os.MkdirTemp("", "jepsen-growth-"); err != nil {
		return err
	}
	result, err := demo.Run(ctx)
	if err != nil {
		if os.Remove(demo.Dir) == nil { // it is empty
			return err
		}
		return fmt.Errorf("%w; logs and data are in %s", err, demo.Dir)
	}
	fmt.Print(result.Text())
	if err := os.WriteFile(svg, []byte(result.Plot()), 0o644); err != nil {
		return errors.Join(err, os.RemoveAll(demo.Dir))
	}
	fmt.Println("plots:", svg)
	if result.Err() != nil {
		fmt.Println("logs and data:", demo.Dir)
		return errVerdict
	}
	return os.RemoveAll(demo.Dir)
}
