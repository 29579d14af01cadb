package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"time"

	"github.com/spf13/cobra"

	"github.com/manykv/manykv/cmd/internal/address"
	"github.com/manykv/manykv/cmd/internal/server"
	"github.com/manykv/manykv/internal/exitcode"
	"github.com/manykv/manykv/wasi"
	"github.com/manykv/manykv/wasi/web"
)

const wasmServeHelp = `Serve HTTP with a WebAssembly guest, with its buckets stored in a cluster:

  manykv wasm example
  manykv wasm serve visitors.wasm --listen 127.0.0.1:8080 --bucket-map =visitors --create

Every request gets a new instance of the guest. A component that exports
wasi:http/incoming-handler receives the request by that interface: see
'manykv wasm init'. Any other program (the function _start) receives it as a CGI script
(RFC 3875): the request's metadata is in environment variables and its body on standard
input, and it writes headers, an empty line and a body to standard output: see
examples/guestbook. State that must outlive a request belongs in the buckets.
` + guestHelp + `

The listener uses plain HTTP without TLS or authentication, and a client that reads its
response slowly occupies an instance. Run it behind a proxy that handles both.
Components receive the headers that Spin sets, such as spin-client-addr, which then has the
proxy's address. Clients cannot set these headers.

A guest runs until it ends or reaches --request-timeout, even if its client disconnects or
its response is complete. On SIGTERM and SIGINT, running guests are allowed to finish. The
client's certificate files are checked for changes every minute, and immediately on SIGHUP.

--http serves /metrics, /healthz and /readyz on an address of their own, so that every path
of --listen belongs to the guest. The process is ready from when the guest is compiled until
it begins to stop, even while the cluster is down. 'manykv health' checks these endpoints.

Limits: --concurrent instances of --max-memory each. By default they share half of the
memory of the machine or container: 16 to 256 instances of 64 to 256 MiB. Further requests
wait for a sixth of --request-timeout, at least 1 s, and then get 503. --max-body per
request, and 16 times that for all request bodies together, from 64 MiB to 1 GiB;
--request-timeout for receiving the body, and again for the guest; 16 KiB and 100 headers
for the head of a request. When a limit is reached, the log names its flag.

Exit codes: 0 stopped by SIGTERM; 1 failure; 2 usage error.`

// wasmServe is an HTTP server that runs a guest.
type wasmServe struct {
	guest
	listen     string
	monitor    string // address of the metrics and health endpoints
	limit      time.Duration
	maxBody    int64
	concurrent int
}

func wasmServeCommand(t *cli, until *service) *cobra.Command {
	var s wasmServe
	cmd := &cobra.Command{
		Use:   "serve GUEST.wasm",
		Short: "Serve HTTP with a guest, one new instance per request",
		Long:  wasmServeHelp,
		RunE: func(cmd *cobra.Command, args []string) error {
			s.deriveDefaults(server.ReadHost(t.lookupEnv, 0).Usable(), cmd.Flags().Changed)
			return s.run(cmd.Context(), t, until, args[0])
		},
	}
	f := cmd.Flags()
	f.StringVar(&s.listen, "listen", "127.0.0.1:8080", "`host:port` to listen on")
	f.StringVar(&s.monitor, "http", "", "`host:port` to serve /metrics, /healthz and /readyz on; anyone who can reach it can read them")
	f.DurationVar(&s.limit, "request-timeout", 30*time.Second, "time limit of a request")
	f.Int64Var(&s.maxBody, "max-body", 4, "maximum size of a request body, in `MiB`")
	f.IntVar(&s.concurrent, "concurrent", 0, "maximum number of instances that run at the same time; default: derived from the machine's memory")
	s.flags(t, cmd, 0)
	f.Lookup("max-memory").Usage += "; default: derived from the machine's memory"
	return cmd
}

// The ranges of the defaults. JavaScript needs more than 64 MiB for repeated large batches, and Go's collector as much again as the
// instances. Each instance also has connections, so their number is limited even if memory is not.
const (
	minInstanceMiB, maxInstanceMiB = 64, 256
	minInstances, maxInstances     = 16, 256
	instanceShare                  = 2 // the divisor for the machine's memory
)

// deriveDefaults divides a share of the machine's memory among the instances, unless flags have set both limits.
func (s *wasmServe) deriveDefaults(machineBytes int64, isSet func(flag string) bool) {
	budgetMiB := machineBytes / instanceShare >> 20
	if !isSet("max-memory") {
		instances := int64(max(s.concurrent, minInstances))
		s.memoryMiB = min(max(budgetMiB/instances, minInstanceMiB), maxInstanceMiB)
	}
	if !isSet("concurrent") {
		s.concurrent = int(min(max(budgetMiB/max(s.memoryMiB, 1), minInstances), maxInstances))
	}
}

// Limits of the listener that no application needs to change.
const (
	headTimeout  = 5 * time.Second
	idleTimeout  = time.Minute
	maxHeadBytes = 16 << 10
	// queueShare is the divisor of --request-timeout for the wait for an instance, which lets a burst of requests pass.
	queueShare = 6
	// stopMargin is how long a stop waits beyond the time limits of the requests in progress.
	stopMargin = 10 * time.Second
	// allBodies is how many bodies of --max-body fit the memory for all bodies, which is within the given range.
	allBodies, minAllBodiesMiB, maxAllBodiesMiB = 16, 64, 1 << 10
)

func (s *wasmServe) check() error {
	if _, _, err := address.Split(s.listen); err != nil {
		return exitcode.Usagef("--listen %q, want host:port: %w", s.listen, err)
	}
	if _, _, err := address.Split(s.monitor); s.monitor != "" && err != nil {
		return exitcode.Usagef("--http %q, want host:port: %w", s.monitor, err)
	}
	if err := cmp.Or(inRange("max-body", s.maxBody, 1, 1<<10), inRange("concurrent", s.concurrent, 1, 10_000)); err != nil {
		return err
	}
	if s.limit <= 0 {
		return exitcode.Usagef("--request-timeout %v, want more than 0", s.limit)
	}
	return nil
}

func (s *wasmServe) run(ctx context.Context, t *cli, until *service, file string) (err error) {
	if err := s.check(); err != nil {
		return err
	}
	logger := s.logger(t.Err)
	t.logger = logger
	until.serves(logger, func() error {
		if c := t.client.Load(); c != nil {
			return c.RenewCertificates()
		}
		return nil
	})
	l, err := (&net.ListenConfig{}).Listen(ctx, "tcp", s.listen) // before the guest is compiled: early requests wait
	if err != nil {
		return exitcode.Hint(err, "--listen HOST:PORT chooses another address")
	}
	defer func() { _ = l.Close() }() // again, unless something failed before it was served
	monitor, err := openGuestMonitor(ctx, s.monitor, logger)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, monitor.stop()) }()
	lasting := context.WithoutCancel(ctx) // requests in progress may finish
	return s.start(ctx, lasting, t, file, monitor.stats, func(guest *wasi.Guest, process wasi.Process) (err error) {
		handler, err := web.New(web.Config{
			Guest: guest, Open: process.Open, Env: process.Env, Timeout: s.limit, BodyBytes: s.maxBody << 20, Concurrent: s.concurrent, Logger: logger,
			HTTP: process.HTTP, Dirs: process.Dirs, Config: process.Config, Background: true,
			QueueWait: s.queueWait(), AllBodyBytes: min(max(allBodies*s.maxBody, minAllBodiesMiB), maxAllBodiesMiB) << 20,
		})
		if err != nil {
			return err
		}
		defer func() { // guests may outlive their connections
			closing, cancel := context.WithTimeout(lasting, s.limit+stopMargin)
			defer cancel()
			err = errors.Join(err, handler.Close(closing))
		}()
		monitored := monitor.serve(handler)
		logger.Info("serving", "url", fmt.Sprintf("http://%s/", l.Addr()), "guest", file, "concurrent", s.concurrent, "max_memory", fmt.Sprintf("%dMiB", s.memoryMiB))
		return s.serveHTTP(ctx, l, monitored, logger)
	})
}

// queueWait returns how long a request may wait for an instance.
func (s *wasmServe) queueWait() time.Duration { return max(s.limit/queueShare, time.Second) }

// serveHTTP serves until ctx ends, then waits for requests in progress.
func (s *wasmServe) serveHTTP(ctx context.Context, l net.Listener, handler http.Handler, logger *slog.Logger) error {
	srv := &http.Server{
		Handler:           handler,
		ReadHeaderTimeout: headTimeout,
		ReadTimeout:       s.limit,
		WriteTimeout:      2*s.limit + s.queueWait(), // reading the body, waiting, and running the guest
		IdleTimeout:       idleTimeout,
		MaxHeaderBytes:    maxHeadBytes,
		ErrorLog:          slog.NewLogLogger(logger.Handler(), slog.LevelWarn),
	}
	ended := make(chan error, 1)
	go func() { ended <- srv.Serve(l) }()
	select {
	case err := <-ended:
		return err
	case <-ctx.Done():
	}
	logger.Info("stopping", "why", context.Cause(ctx))
	stopping, cancel := context.WithTimeout(context.WithoutCancel(ctx), srv.WriteTimeout+stopMargin)
	defer cancel()
	err := srv.Shutdown(stopping)
	if err != nil {
		err = errors.Join(fmt.Errorf("requests in progress were aborted: %w", err), srv.Close())
	}
	if served := <-ended; !errors.Is(served, http.ErrServerClosed) {
		err = errors.Join(err, served)
	}
	return err
}
