package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"github.com/spf13/pflag"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/cmd/internal/backup"
	"github.com/manykv/manykv/cmd/internal/server"
	"github.com/manykv/manykv/internal/config"
	"github.com/manykv/manykv/internal/exitcode"
	"github.com/manykv/manykv/internal/terminal"
	"github.com/manykv/manykv/kv"
)

// This file has the modes of backup that concern continuous backups.

func followFlags(f *pflag.FlagSet, o *backupOptions) {
	f.BoolVar(&o.follow, "follow", false, "keep running, and write all changes into the directory")
	f.Var(&parsed{kind: "duration", set: o.setKeepFor}, "keep-for",
		"with --follow, keep moments restorable for this long, such as 7d, and delete older files (default: keep all)")
	f.Var(&parsed{kind: "duration", usual: backup.DefaultInterval.String(), set: parseTo(&o.Interval, durationWithin(100*time.Millisecond, time.Minute))}, "interval",
		"with --follow, write the changes this often")
	f.StringVar(&o.http, "http", "", "with --follow, serve /metrics at this `host:port`")
}

// minBareKeepFor is the shortest retention period that counts without a unit. Whoever writes
// --keep-for 7, like --keep 7, hardly means seconds.
const minBareKeepFor = time.Hour

func (o *backupOptions) setKeepFor(text string) error {
	period, err := durationWithin(time.Second, kv.MaxTTL)(text)
	if err != nil {
		return err
	}
	o.KeepFor, o.keepForWarning = period, ""
	if _, err := strconv.ParseFloat(text, 64); err != nil { // it has a unit
		return nil
	}
	o.keepForWarning = fmt.Sprintf("warning: --keep-for %s has no unit, so it means %v", text, period)
	if period < minBareKeepFor {
		o.KeepFor = 0
		o.keepForWarning += fmt.Sprintf("; nothing is deleted until you add one, as in %[1]sd or %[1]ss", text)
	}
	return nil
}

func durationWithin(shortest, longest time.Duration) func(string) (time.Duration, error) {
	return func(text string) (time.Duration, error) {
		d, err := config.Duration(text)
		if err == nil && (d < shortest || d > longest) {
			err = fmt.Errorf("want %v to %v", shortest, longest)
		}
		return d, err
	}
}

// followCluster runs a continuous backup until it is interrupted.
func followCluster(ctx context.Context, t *cli, at *backup.Place, o *backupOptions) error {
	cfg := t.backupConfig()
	cfg.Rate = int(o.rate)
	cfg.Watch = nil // the output is a log
	cfg.Note = func(text string) { t.Err.Printf("%s %s\n", time.Now().UTC().Format(time.RFC3339), text) }
	if o.keepForWarning != "" {
		cfg.Note(o.keepForWarning)
	}
	if o.http != "" {
		registry := prometheus.NewRegistry()
		registry.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
		o.Metrics = registry
		stop, err := serveMetrics(o.http, registry)
		if err != nil {
			return fmt.Errorf("--http: %w", err)
		}
		defer stop()
	}
	err := t.connect(ctx, func(c *client.Client) error { return cfg.Follow(ctx, c, at, o.FollowOptions) })
	switch {
	case errors.Is(err, backup.ErrOtherCluster):
		return exitcode.Hint(err, "give each cluster its own directory; a cluster that was created again or recovered is another cluster")
	case errors.Is(err, backup.ErrTwoFollowers):
		return exitcode.Hint(err, "run one backup process for each directory; the other one continues the archive")
	case errors.Is(err, backup.ErrNeedsEncryption):
		return exitcode.Hint(err, "add --encrypt-to; to stop encrypting, use a new directory")
	case errors.Is(err, backup.ErrDamaged):
		return exitcode.Hint(err, "move that file out of the directory to continue after the one before it, or follow into a new directory")
	}
	return err
}

func serveMetrics(addr string, registry *prometheus.Registry) (stop func(), err error) {
	l, err := net.Listen("tcp", addr)
	if err != nil {
		return nil, err
	}
	const timeout = 10 * time.Second
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", promhttp.HandlerFor(registry, promhttp.HandlerOpts{MaxRequestsInFlight: 4}))
	metrics := &http.Server{Handler: mux, ReadTimeout: timeout, WriteTimeout: timeout}
	server.LimitConnections(metrics, slog.New(slog.DiscardHandler)) // its only page is never refused
	go func() { _ = metrics.Serve(l) }()                            // a failure shows as missing metrics, and must not end the backup
	return func() { _ = metrics.Close() }, nil
}

// listBackups prints which moments can be restored from a directory.
func listBackups(ctx context.Context, t *cli, at *backup.Place) error {
	contents, damage := at.Contents(ctx)
	if contents == nil {
		return damage
	}
	rows := [][]string{{"FROM", "TO", "CLUSTER", "SOURCE"}}
	for _, file := range contents.Backups {
		source := file.Path
		if file.Problem != "" {
			source = file.Problem
		}
		rows = append(rows, []string{backup.MomentOf(file.Began).String(), "-", file.Cluster, source})
	}
	for _, p := range contents.Periods {
		rows = append(rows, []string{backup.MomentOf(p.From).String(), backup.MomentOf(p.To).String(), contents.Cluster, "continuous backup"})
	}
	if len(rows) == 1 && damage == nil && !t.AsJSON {
		return errors.New("nothing can be restored from this directory yet")
	}
	return errors.Join(t.ResultTable(contents, rows), damage)
}

// verifyArchive checks the archive in a place, and reports whether there is one.
func verifyArchive(ctx context.Context, t *cli, at *backup.Place) (exists bool, err error) {
	a, err := at.Archive(ctx)
	if errors.Is(err, backup.ErrNone) {
		return false, nil
	}
	var sum struct {
		Verified bool            `json:"verified"`
		Files    int             `json:"files"`
		Cluster  string          `json:"cluster"`
		Periods  []backup.Period `json:"periods"`
	}
	if err == nil {
		sum.Files, err = t.backupConfig().VerifyArchive(ctx, a)
	}
	if err == nil {
		sum.Cluster, sum.Periods, err = a.Periods(ctx)
	}
	if err != nil {
		return true, err
	}
	sum.Verified = true
	from, to := sum.Periods[0].From, sum.Periods[len(sum.Periods)-1].To
	return true, t.Result(sum, "verified the continuous backup from %s to %s: %s, %s\n",
		backup.MomentOf(from), backup.MomentOf(to), terminal.Count(sum.Files, "file", "files"), terminal.Count(len(sum.Periods)-1, "gap", "gaps"))
}
