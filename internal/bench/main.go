package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/manykv/manykv/internal/benchload"
	"github.com/manykv/manykv/kv"
)

type options struct {
	manykv    string
	stores    list
	callers   list
	ops       list
	batch     int
	value     int
	keys      int
	shards    int
	each      list
	redisPort bool
	watchers  int
	backups   list
	pairs     int
	idle      time.Duration
	duration  time.Duration
	rounds    int
	etcd      string
	redis     string
	dir       string
	into      string
}

// list is a flag with words separated by commas.
type list []string

func (l *list) String() string     { return strings.Join(*l, ",") }
func (l *list) Set(s string) error { *l = strings.Split(s, ","); return nil }

// measurement is the result for one store, operation and number of callers.
type measurement struct {
	Store   string `json:"store"`
	Callers int    `json:"callers"`
	Round   int    `json:"round"`
	benchload.Result
}

// report is the result of a run.
type report struct {
	Date      string        `json:"date"`
	Commit    string        `json:"commit"`
	Disk      string        `json:"disk"`
	Rounds    int           `json:"rounds"`
	Shards    int           `json:"shards"` // 0: the default
	Command   string        `json:"command"`
	Machine   string        `json:"machine"`
	Versions  []string      `json:"versions"`
	Batch     int           `json:"batch"`
	ValueSize int           `json:"value_size"`
	KeySpace  int           `json:"key_space"`
	Seconds   float64       `json:"seconds_each"`
	Cells     []measurement `json:"cells"`
}

func main() {
	o := options{stores: list{"manykv", "etcd", "redis"}, callers: list{"1", "16", "64"}, ops: list{"set-many", "get-many", "set", "get"}}
	flag.StringVar(&o.manykv, "manykv", "bin/manykv", "path of the `program` manykv")
	flag.Var(&o.stores, "stores", "stores to measure, separated by commas")
	flag.Var(&o.callers, "callers", "numbers of calls in flight, separated by commas")
	flag.Var(&o.ops, "ops", "operations, separated by commas: "+strings.Join(benchload.Ops, ", "))
	flag.IntVar(&o.batch, "batch", 100, "keys per batch")
	flag.IntVar(&o.value, "value-size", 256, "size of a value in bytes")
	flag.IntVar(&o.keys, "keys", 100_000, "number of keys in the key space")
	flag.IntVar(&o.shards, "shards", 0, "number of manykv's shards; 0 means the default, two per node")
	flag.Var(&o.each, "each-shards", "instead, measure manykv alone with each of these numbers of shards, separated by commas: set-many, get-many and the CPU time of idle nodes")
	flag.BoolVar(&o.redisPort, "door", false, "instead, compare manykv's port for Redis clients with Redis")
	flag.IntVar(&o.watchers, "watchers", 0, "instead, measure manykv alone, with and without this number of watchers")
	flag.Var(&o.backups, "backups", "instead, measure manykv alone: get-many with and without a backup at each of these `rates`, separated by commas, such as 32MiB,16MiB")
	flag.IntVar(&o.pairs, "import", 0, "instead, measure manykv alone: import and restore of this number of pairs")
	flag.DurationVar(&o.idle, "idle", 15*time.Second, "how long --each-shards measures idle nodes")
	flag.DurationVar(&o.duration, "duration", 5*time.Second, "how long to measure each operation")
	flag.IntVar(&o.rounds, "rounds", 3, "number of rounds, each of which starts with another store; the table has medians")
	flag.StringVar(&o.etcd, "etcd", "bin/etcd", "path of the `program` etcd")
	flag.StringVar(&o.redis, "redis", "redis-server", "path of the `program` redis-server")
	flag.StringVar(&o.dir, "dir", "", "`directory` for compare.json, compare.md and compare.svg (default: none)")
	flag.StringVar(&o.into, "into", "", "Markdown `file` in which to replace the part between <!-- compare --> and <!-- /compare --> by the table; the plot is written next to it")
	flag.Parse()
	runtime.LockOSThread() // see processes.run
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, &o); err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, o *options) error {
	if err := benchload.CheckOps(o.ops); err != nil {
		return err
	}
	if o.rounds < 1 {
		return fmt.Errorf("--rounds %d, want 1 or more", o.rounds)
	}
	disk, err := diskOf(os.TempDir())
	if err != nil {
		return err
	}
	r := &report{
		Date: time.Now().Format("2006-01-02"), Commit: commit(ctx), Disk: disk,
		Command: command(o), Machine: machine(), Rounds: o.rounds, Shards: o.shards,
		Batch: o.batch, ValueSize: o.value, KeySpace: o.keys, Seconds: o.duration.Seconds(),
	}
	switch {
	case o.redisPort:
		return runRedisPort(ctx, o, r)
	case o.watchers > 0:
		return runWatch(ctx, o, r)
	case len(o.backups) > 0:
		return runBackups(ctx, o, r)
	case o.pairs > 0:
		return runImport(ctx, o, r)
	case len(o.each) > 0:
		return runShards(ctx, o, r)
	}
	for round := range o.rounds {
		for i := range o.stores {
			name := o.stores[(round+i)%len(o.stores)]
			cells, version, err := measure(ctx, o, name, round)
			if err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
			r.Cells = append(r.Cells, cells...)
			if round == 0 {
				r.Versions = append(r.Versions, version)
			}
		}
	}
	fmt.Println(table(r))
	return r.save(o)
}

// measure starts a store, measures it and stops it.
func measure(ctx context.Context, o *options, name string, round int) (cells []measurement, version string, err error) {
	err = serve(ctx, o, name, func(s *running, nodes *processes) error {
		version = s.version
		cells, err = measureCallers(ctx, o, name, round, s, nodes)
		return err
	})
	return cells, version, err
}

// serve starts a store, calls use and stops the store.
func serve(ctx context.Context, o *options, name string, use func(*running, *processes) error) (err error) {
	start, known := stores[name]
	if !known {
		return fmt.Errorf("there is no store of that name, only %s", strings.Join(storeNames(), ", "))
	}
	dir, err := os.MkdirTemp("", "bench-"+name+"-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	nodes := &processes{dir: dir}
	defer func() { err = errors.Join(err, nodes.stop()) }()
	s, err := start(ctx, nodes, o)
	if err != nil {
		return fmt.Errorf("%w; %s", err, nodes.logTails())
	}
	defer func() { err = errors.Join(err, s.close()) }()
	return use(s, nodes)
}

// measureCallers measures every operation with every number of callers.
func measureCallers(ctx context.Context, o *options, name string, round int, s *running, nodes *processes) ([]measurement, error) {
	var cells []measurement
	for i, callers := range o.callers {
		n := 0
		if _, err := fmt.Sscan(callers, &n); err != nil {
			return nil, fmt.Errorf("callers %q: %w", callers, err)
		}
		l := &benchload.Load{Store: s.store, Batch: o.batch, ValueSize: o.value, Keys: o.keys, Callers: n, Duration: o.duration, Timeout: callTimeout}
		if err := l.Check(kv.Limits{}.WithDefaults()); err != nil {
			return nil, err
		}
		if i == 0 || slices.Contains(o.ops, "delete-many") {
			fmt.Fprintf(os.Stderr, "%s: filling %d keys\n", name, o.keys)
			if err := l.Fill(ctx, new(benchload.Seen)); err != nil {
				return nil, fmt.Errorf("fill: %w; %s", err, nodes.logTails())
			}
		}
		for _, op := range o.ops {
			r := l.Measure(ctx, op, new(benchload.Seen))
			if ctx.Err() != nil {
				return nil, context.Cause(ctx)
			}
			if r.Errors > 0 {
				return nil, fmt.Errorf("%s: %d calls failed, the first: %s; %s", op, r.Errors, r.FirstError, nodes.logTails())
			}
			fmt.Fprintf(os.Stderr, "%-7s %-9s %3d callers  %9.0f keys/s  p50 %7.2f ms  p99 %7.2f ms\n", name, op, n, r.KeysPerSec, r.P50, r.P99)
			cells = append(cells, measurement{Store: name, Callers: n, Round: round, Result: r})
		}
	}
	return cells, nil
}

const callTimeout = 30 * time.Second

func (r *report) save(o *options) error {
	if o.dir != "" {
		text, err := json.MarshalIndent(r, "", "  ")
		if err != nil {
			return err
		}
		if err := os.MkdirAll(o.dir, 0o755); err != nil {
			return err
		}
		for name, content := range map[string]string{"compare.json": string(text) + "\n", "compare.md": table(r), "compare.svg": plot(r)} {
			if err := os.WriteFile(filepath.Join(o.dir, name), []byte(content), 0o644); err != nil {
				return err
			}
		}
	}
	if o.into == "" {
		return nil
	}
	picture := strings.TrimSuffix(o.into, ".md") + ".svg"
	text := table(r) + fmt.Sprintf("\n![Keys per second](%s)\n", filepath.Base(picture))
	return errors.Join(insert(o.into, "compare", text), os.WriteFile(picture, []byte(plot(r)), 0o644))
}

// insert replaces the part of a Markdown file between <!-- name --> and <!-- /name -->.
func insert(file, name, text string) error {
	page, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	begin, end := "<!-- "+name+" -->\n", "<!-- /"+name+" -->"
	before, rest, found := strings.Cut(string(page), begin)
	_, after, ended := strings.Cut(rest, end)
	if !found || !ended {
		return fmt.Errorf("%s has no %s … %s", file, strings.TrimSpace(begin), end)
	}
	return os.WriteFile(file, []byte(before+begin+"\n"+text+"\n"+end+after), 0o644)
}

// command returns the command that repeats the measurement, without flags that only name
// programs and files.
func command(o *options) string {
	target := "make bench-compare"
	switch {
	case o.redisPort:
		target = "make bench-redis"
	case o.watchers > 0:
		target = "make bench-watch"
	case len(o.backups) > 0:
		target = "make bench-backup"
	case o.pairs > 0:
		target = fmt.Sprintf("make bench-import PAIRS=%d", o.pairs)
	case len(o.each) > 0:
		target = "make bench-shards"
	}
	var given []string
	flag.Visit(func(f *flag.Flag) {
		if !slices.Contains([]string{"manykv", "etcd", "redis", "dir", "into", "door", "watchers", "backups", "import"}, f.Name) {
			given = append(given, "--"+f.Name+" "+f.Value.String())
		}
	})
	if len(given) == 0 {
		return target
	}
	return fmt.Sprintf("%s BENCHFLAGS='%s'", target, strings.Join(given, " "))
}

// output returns the first line that a command prints; "" if the command fails.
func output(ctx context.Context, name string, args ...string) string {
	out, err := exec.CommandContext(ctx, name, args...).Output()
	if err != nil {
		return ""
	}
	line, _, _ := strings.Cut(string(out), "\n")
	return line
}

// commit names the commit that is measured. Changes of the documentation don't count, because the
// benchmark itself writes its results there.
func commit(ctx context.Context) string {
	name := output(ctx, "git", "describe", "--always")
	if output(ctx, "git", "status", "--porcelain", "--untracked-files=no", "--", ":/", ":(top,exclude)docs") != "" {
		name += " with changes"
	}
	return name
}

// diskOf returns the type of a folder's file system. It returns an error for tmpfs, where
// syncs cost nothing and data is not durable.
func diskOf(dir string) (string, error) {
	const tmpfs, ext, xfs, btrfs, overlay = 0x01021994, 0xef53, 0x58465342, 0x9123683e, 0x794c7630
	var s syscall.Statfs_t
	if err := syscall.Statfs(dir, &s); err != nil {
		return "", fmt.Errorf("file system of %s: %w", dir, err)
	}
	if s.Type == tmpfs {
		return "", fmt.Errorf("%s is in memory: name a folder on a disk with TMPDIR", dir)
	}
	names := map[int64]string{ext: "ext4", xfs: "xfs", btrfs: "btrfs", overlay: "overlay"}
	if name, known := names[s.Type]; known {
		return name, nil
	}
	return fmt.Sprintf("file system %#x", s.Type), nil
}

// machine describes this machine.
func machine() string {
	model := "unknown processor"
	if info, err := os.ReadFile("/proc/cpuinfo"); err == nil {
		for line := range strings.Lines(string(info)) {
			if key, value, _ := strings.Cut(line, ":"); strings.TrimSpace(key) == "model name" {
				model = strings.TrimSpace(value)
				break
			}
		}
	}
	return fmt.Sprintf("%d cores of %s, %s/%s", runtime.NumCPU(), model, runtime.GOOS, runtime.GOARCH)
}
