package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"slices"
	"strings"
	"sync"

	"github.com/spf13/cobra"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/coordinator/reload"
	"github.com/manykv/manykv/internal/exitcode"
	"github.com/manykv/manykv/internal/terminal"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/wasi"
)

func wasmCommand(t *cli, s *service) *cobra.Command {
	return parentCommand("wasm", "Run WebAssembly guests that use wasi:keyvalue", wasmRunCommand(t), wasmServeCommand(t, s), wasmWatchCommand(t),
		wasmInspectCommand(t.Terminal), wasmExampleCommand(t.Terminal), wasmInitCommand(t.Terminal), wasmPlugCommand(t.Terminal))
}

// maxGuestBytes limits the size of a guest's file.
const maxGuestBytes = 256 << 20

// readLimited reads a file of up to limit bytes.
func readLimited(name string, limit int) (_ []byte, err error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	b, err := io.ReadAll(io.LimitReader(f, int64(limit)+1))
	if err != nil {
		return nil, err
	}
	if len(b) > limit {
		return nil, fmt.Errorf("%w: %s is larger than %d bytes", kv.ErrTooLarge, name, limit)
	}
	return b, nil
}

// guest holds the flags that set what a guest may use.
type guest struct {
	maps        []string // ID=BUCKET
	readOnly    []string
	denied      []string
	env         []string
	allowHTTP   []string
	dirs        []wasi.Dir
	cache       string
	inMemory    bool
	create      bool
	memoryMiB   int64
	trapUnknown bool
	config      guestConfig
	level       slog.Level
}

// guestHelp is the help on buckets, files and other imports that the commands for guests share.
const guestHelp = `
--bucket-map ID=BUCKET maps the identifier that the guest opens to a bucket. Many guests
use an empty identifier: --bucket-map =files. With --read-only ID, writes fail with
access-denied; with --deny ID, opening the bucket does. Any other identifier fails with
no-such-store.

The guest can only access files in the directories that it is given: --dir data::/data lets
it read the directory data as /data, and --writable-dir also lets it change files there.
Without ::GUEST, the directory has the same name in the guest. Neither .. nor symbolic links
lead out of a directory.

Messages sent to wasi:logging go to standard error. wasi:config and Spin's variables return
the values of --guest-config-file, --guest-config-env and --guest-config; each of these
overrides the ones before it. A guest that imports an unsupported interface is refused. With
--trap-unknown-imports it runs, and is stopped if it calls such an import.`

// trapFlag adds the flag --trap-unknown-imports.
func trapFlag(cmd *cobra.Command, to *bool) {
	cmd.Flags().BoolVar(to, "trap-unknown-imports", false, "accept imports of functions that manykv does not provide; calling one stops the guest")
}

// importHint names the flag that lets a guest run despite err; "" if the flag would not help.
func importHint(err error) string {
	if missing, ok := errors.AsType[*wasi.ImportError](err); ok && missing.Unknown && !missing.Async && !errors.Is(err, wasi.ErrNothingToRun) {
		return "with --trap-unknown-imports, the guest runs until it calls one of these imports"
	}
	return ""
}

// flags adds the flags of a guest and of a connection to cmd.
func (g *guest) flags(t *cli, cmd *cobra.Command, memoryMiB int64) *cobra.Command {
	f := cmd.Flags()
	f.StringArrayVar(&g.maps, "bucket-map", nil, "`ID=BUCKET` maps the identifier that the guest opens to a bucket; repeatable")
	f.StringArrayVar(&g.readOnly, "read-only", nil, "`ID` from --bucket-map that the guest may only read; repeatable")
	f.StringArrayVar(&g.denied, "deny", nil, "`ID` that the guest may not open (access-denied); repeatable")
	f.StringArrayVar(&g.env, "env", nil, "environment variable for the guest, as `NAME=VALUE`; repeatable")
	f.StringArrayVar(&g.allowHTTP, "allow-http", nil, "`HOST` or HOST:PORT that the guest may send HTTP requests to; repeatable")
	f.Var(g.dirFlag(false), "dir", "directory that the guest may read, as `HOST[::GUEST]`; repeatable")
	f.Var(g.dirFlag(true), "writable-dir", "directory that the guest may read and change, as `HOST[::GUEST]`; repeatable")
	f.StringVar(&g.cache, "cache", "", "`directory` to cache compiled code in, or none; default: manykv/wasm in the user's cache directory")
	f.BoolVar(&g.inMemory, "memory", false, "keep the buckets in this process instead of in a cluster; they are lost when it ends")
	f.BoolVar(&g.create, "create", false, "create the buckets in --bucket-map that do not exist")
	f.Int64Var(&g.memoryMiB, "max-memory", memoryMiB, "memory limit of an instance, in `MiB`")
	f.Var(&parsed{kind: "level", usual: "info", set: parseTo(&g.level, parseGuestLevel)}, "log-level", "lowest level to log: "+guestLevelNames)
	g.config.flags(f)
	trapFlag(cmd, &g.trapUnknown)
	return t.connects(cmd)
}

// dirFlag returns the value of --dir or --writable-dir, which rejects directories that conflict with the others. Both
// flags share a list, because many programs start in its first directory.
func (g *guest) dirFlag(writable bool) *parsed {
	return &parsed{kind: "HOST[::GUEST]", set: func(text string) error {
		host, guest, named := strings.Cut(text, "::")
		if host == "" || named && guest == "" {
			return errors.New("want HOST or HOST::GUEST, as in data::/data")
		}
		all := append(slices.Clip(g.dirs), wasi.Dir{Host: host, Guest: guest, Writable: writable})
		if err := wasi.CheckDirs(all); err != nil {
			return err
		}
		g.dirs = all
		return nil
	}}
}

// names returns the bucket for each identifier.
func (g *guest) names() (map[string]string, error) {
	names := make(map[string]string)
	for _, m := range g.maps {
		id, name, ok := strings.Cut(m, "=")
		if !ok {
			return nil, exitcode.Usagef("--bucket-map %q, want ID=BUCKET", m)
		}
		if err := kv.CheckBucketName(name); err != nil {
			return nil, exitcode.Usagef("--bucket-map %q: %w", m, err)
		}
		if other, twice := names[id]; twice {
			return nil, exitcode.Usagef("--bucket-map %q: %q is bucket %q already", m, id, other)
		}
		names[id] = name
	}
	for _, id := range g.readOnly {
		if _, ok := names[id]; !ok {
			return nil, exitcode.Usagef("--read-only %q: no --bucket-map has this ID", id)
		}
	}
	for _, id := range g.denied {
		if _, ok := names[id]; ok {
			return nil, exitcode.Usagef("--deny %q: this ID is also in --bucket-map", id)
		}
	}
	for _, e := range g.env {
		if name, _, ok := strings.Cut(e, "="); !ok || name == "" {
			return nil, exitcode.Usagef("--env %q, want NAME=VALUE", e)
		}
	}
	return names, inRange("max-memory", g.memoryMiB, 1, wasi.MaxMemoryBytes>>20)
}

// start compiles a guest, and calls run with it and with what its processes may use. Without --create, the buckets must
// exist. compiling is the context of the host, which lives as long as the guest's processes.
func (g *guest) start(ctx, compiling context.Context, t *cli, file string, stats *wasi.Stats, run func(*wasi.Guest, wasi.Process) error) error {
	names, err := g.names()
	if err != nil {
		return err
	}
	config, err := g.config.load(t.lookupEnv)
	if err != nil {
		return err
	}
	granted := func(open wasi.Policy) (err error) {
		if t.logger != nil {
			t.logger.Info("compiling", "guest", file) // takes seconds if the code is not cached
		}
		host, compiled, err := g.compile(compiling, t.lookupEnv, file, stats)
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, host.Close(context.WithoutCancel(compiling))) }()
		return run(compiled, wasi.Process{
			Open: g.permissions(t.Terminal, names, open), Args: []string{file}, Env: g.env, Stdout: t.Out, Stderr: t.Err, HTTP: g.http(t.Terminal), Dirs: g.dirs,
			Config: config, Log: g.log(compiling, t.Err), LimitReached: g.logLimit(t.Err),
		})
	}
	if g.inMemory {
		store := wasi.NewMemory(kv.Limits{})
		grants := make(map[string]wasi.Grant, len(names))
		for id, name := range names {
			grants[id] = wasi.Grant{Bucket: store.Bucket(name)}
		}
		return granted(wasi.Fixed(grants))
	}
	if len(names) == 0 {
		return granted(wasi.Nothing)
	}
	return t.connect(ctx, func(c *client.Client) error {
		for id, name := range names {
			if _, err := openBucket(ctx, c, name, g.create, reload.Contents{}); err != nil {
				hint := ""
				if errors.Is(err, kv.ErrNoSuchStore) {
					hint = "use --create to create it"
				}
				return exitcode.Hint(fmt.Errorf("--bucket-map %s=%s: %w", id, name, err), hint)
			}
		}
		return granted(wasi.Buckets(c, names))
	})
}

// permissions restricts what a guest may open. It reports the first identifier that has no
// bucket, because many guests hide the error.
func (g *guest) permissions(t *terminal.Terminal, names map[string]string, open wasi.Policy) wasi.Policy {
	open = open.ReadOnly(g.readOnly...).Deny(g.denied...)
	var told sync.Once
	return func(ctx context.Context, id string) (wasi.Grant, error) {
		if _, known := names[id]; !known && !slices.Contains(g.denied, id) {
			told.Do(func() {
				t.Err.Printf("manykv: the guest opened %.100q, which has no bucket: add --bucket-map %.100q\n", id, id+"=BUCKET")
			})
		}
		return open(ctx, id)
	}
}

// compile creates a host and compiles a guest's file.
func (g *guest) compile(ctx context.Context, lookupEnv func(string) (string, bool), file string, stats *wasi.Stats) (*wasi.Host, *wasi.Guest, error) {
	binary, err := readLimited(file, maxGuestBytes)
	if err != nil {
		return nil, nil, err
	}
	host, err := wasi.Open(ctx, wasi.Config{MemoryBytes: g.memoryMiB << 20, CacheDir: g.cacheDir(lookupEnv), Stats: stats, TrapUnknownImports: g.trapUnknown})
	if err != nil {
		return nil, nil, err
	}
	compiled, err := host.Compile(ctx, binary)
	if err != nil {
		err = fmt.Errorf("%s: %w", file, err)
		if strings.Contains(err.Error(), "over limit of") { // wazero has no error value for it
			err = exitcode.Hint(err, fmt.Sprintf("--max-memory %d is less than the guest's initial memory", g.memoryMiB))
		} else if hint := importHint(err); hint != "" {
			err = exitcode.Hint(err, hint)
		}
		return nil, nil, errors.Join(err, host.Close(ctx))
	}
	return host, compiled, nil
}
