package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"iter"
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
	"github.com/manykv/manykv/jepsen/vnet"
)

type options struct {
	manykv        string
	stores        list
	callers       list
	parts         list
	rows          list
	batch         int
	value         int
	keys          int
	shards        int
	each          list
	redisPort     bool
	pipelines     bool
	watchers      int
	backups       list
	guests        list
	follow        bool
	overload      bool
	slow          slowOptions
	growth        growthOptions
	pairs         int
	idle          time.Duration
	duration      time.Duration
	writeDuration time.Duration
	warmUp        time.Duration
	recovery      time.Duration
	settle        time.Duration
	large         bool
	grow          bool
	steps         list
	ampleStep     float64
	zipfStep      float64
	baseline      string
	memory        string
	keep          string
	kvrocks       string
	kvrocksCache  int // MiB of block cache; 0: the default
	valkey        string
	rounds        int
	etcd          string
	redis         string
	dir           string
	into          string
}

// list is a flag with words separated by commas.
type list []string

func (l *list) String() string     { return strings.Join(*l, ",") }
func (l *list) Set(s string) error { *l = strings.Split(s, ","); return nil }

func (l *list) has(word string) bool { return slices.Contains(*l, word) }

// check returns an error for the first word that is not allowed.
func (l *list) check(name string, allowed list) error {
	for _, word := range *l {
		if !allowed.has(word) {
			return fmt.Errorf("--%s %q, want some of %s", name, word, &allowed)
		}
	}
	return nil
}

// measurement is the result for one store, operation and number of callers.
type measurement struct {
	Store   string `json:"store"`
	Callers int    `json:"callers"`
	Round   int    `json:"round"`
	Batch   int    `json:"batch,omitempty"` // set only in the table of batch sizes
	benchload.Result
}

// report is the result of a run.
type report struct {
	Date         string        `json:"date"`
	Commit       string        `json:"commit"`
	Disk         string        `json:"disk"`
	Rounds       int           `json:"rounds"`
	Shards       int           `json:"shards"` // 0: the default
	Command      string        `json:"command"`
	Machine      string        `json:"machine"`
	Versions     []string      `json:"versions"`
	Batch        int           `json:"batch"`
	ValueSize    int           `json:"value_size"`
	KeySpace     int           `json:"key_space"`
	Seconds      float64       `json:"seconds_each"`
	WriteSeconds float64       `json:"write_seconds"`
	Notes        []string      `json:"notes,omitempty"`   // sentences for the caption
	Cells        []measurement `json:"cells,omitempty"`   // results with three nodes
	Figures      []figure      `json:"figures,omitempty"` // results with one node
	Batches      []measurement `json:"batches,omitempty"` // manykv's results by batch size
	// Written has, by store, the number of keys that sustained writes had written after 0, 1, 2 … seconds.
	Written   map[string][]int64 `json:"written,omitempty"`
	WrittenBy int                `json:"written_by,omitempty"` // the number of callers of those writes
}

func main() {
	o := options{
		parts: list{"three", "one"}, stores: list{"manykv", "kvrocks", "etcd", "valkey"}, callers: list{"16"},
		steps: list{"0.1", "0.33", "1", "2.5", "10"},
		rows:  slices.DeleteFunc(slices.Clone(allRows), func(row string) bool { return row == "mixed" }),
	}
	flag.StringVar(&o.manykv, "manykv", "bin/manykv", "path of the `program` manykv")
	flag.Var(&o.parts, "parts", "parts of the comparison: three (nodes), one (node), large-values (one node with values of 6 KiB)")
	flag.Var(&o.stores, "stores", "stores to measure, out of "+allStores.String()+"; with three nodes, redis replaces a missing valkey")
	flag.Var(&o.rows, "rows", "rows to measure in the parts that have them, out of "+strings.Join(allRows, ","))
	flag.Var(&o.callers, "callers", "numbers of calls in flight with three nodes or --wasm, separated by commas")
	flag.StringVar(&o.memory, "memory", "", "the setting memory of each manykv node, a `size` or \""+defaultMemory+"\" (default: "+threeNodesMemory+" with three nodes, "+largeMemory+" with --large)")
	flag.StringVar(&o.keep, "keep", "", "`directory` in which to keep the stores' data, so that the next run need not load it")
	flag.BoolVar(&o.large, "large", false, "instead, load one manykv node with more data than it has memory")
	flag.BoolVar(&o.grow, "grow", false, "instead, compare one node with 1 GiB of memory with Kvrocks while their data grows")
	flag.Var(&o.steps, "steps", "sizes of the data at which --grow measures, in GiB, separated by commas")
	flag.Float64Var(&o.ampleStep, "ample-step", 0.33, "the step at which --grow also measures a node with 4 GiB")
	flag.Float64Var(&o.zipfStep, "zipf-step", 2.5, "the step at which --grow also measures Zipf-distributed keys")
	flag.StringVar(&o.baseline, "baseline", "", "instead, compare three nodes with Valkey in get-many and with this manykv `program` in set-many; by default with 3 million keys and --write-duration 1m")
	flag.DurationVar(&o.settle, "settle", 3*time.Minute, "how long to wait at most for a store to finish its background work")
	flag.IntVar(&o.batch, "batch", 100, "keys per batch")
	flag.IntVar(&o.value, "value-size", 256, "size of a value in bytes")
	flag.IntVar(&o.keys, "keys", 0, "number of keys in the key space (default: 5 million in the comparison and with --follow, 50 million with --large, 75,000 for every three nodes with --growth, otherwise 100,000)")
	flag.IntVar(&o.shards, "shards", 0, "number of manykv's shards; 0 means the default, two per node")
	flag.Var(&o.each, "each-shards", "instead, measure manykv alone with each of these numbers of shards, separated by commas: set-many, get-many and the CPU time of idle nodes")
	flag.BoolVar(&o.redisPort, "door", false, "instead, compare manykv's port for Redis clients with Redis")
	flag.BoolVar(&o.pipelines, "pipelines", false, "instead, measure common Redis pipelines on manykv and on Redis; by default with 10,000 keys of 100 bytes and 21 rounds")
	flag.IntVar(&o.watchers, "watchers", 0, "instead, measure manykv alone, with and without this number of watchers")
	flag.Var(&o.backups, "backups", "instead, measure manykv alone: get-many with and without a backup at each of these `rates`, separated by commas, such as 32MiB,16MiB")
	flag.Var(&o.guests, "wasm", "instead, compare manykv wasm serve with --release for these `files`, separated by commas: builds of the visitors examples")
	flag.BoolVar(&o.follow, "follow", false, "instead, measure manykv alone: import and set-many with and without a continuous backup, and its replay")
	flag.BoolVar(&o.overload, "overload", false, "instead, measure manykv alone: more writes than it can take")
	flag.IntVar(&o.pairs, "import", 0, "instead, measure manykv alone: import and restore of this number of pairs")
	flag.DurationVar(&o.idle, "idle", 15*time.Second, "how long --each-shards measures idle nodes")
	flag.DurationVar(&o.duration, "duration", 0, "how long to measure each operation; in the comparison, each round of reads (default: 2s in the comparison and with --grow, --growth or --wasm, 3s with --baseline, 20s with --large or --follow, 8s to 10m with --slow, otherwise 5s)")
	flag.DurationVar(&o.writeDuration, "write-duration", 30*time.Second, "how long the comparison measures writes; half as long with large values or three nodes, where set-many also lasts for twice as many overwrites as there are keys")
	flag.DurationVar(&o.warmUp, "warm-up", 5*time.Second, "how long to read before measuring reads; with --baseline, also how long to write before each round")
	flag.DurationVar(&o.recovery, "recovery", 30*time.Second, "how long the comparison reads after a restart or a change of leader; it measures the last third")
	flag.IntVar(&o.rounds, "rounds", 3, "number of rounds; the tables have medians")
	flag.StringVar(&o.etcd, "etcd", "etcd", "path of the `program` etcd")
	flag.StringVar(&o.kvrocks, "kvrocks", "kvrocks", "path of the `program` kvrocks")
	flag.StringVar(&o.valkey, "valkey", "valkey-server", "path of the `program` valkey-server")
	flag.StringVar(&o.redis, "redis", "redis-server", "path of the `program` redis-server")
	flag.StringVar(&o.dir, "dir", "", "`directory` for the results of the comparison as JSON, Markdown and SVG (default: none)")
	flag.StringVar(&o.into, "into", "", "Markdown `file` in which to put the tables, between markers such as <!-- compare --> and <!-- /compare -->; the plot is written next to it")
	o.slow.flags()
	o.growth.flags()
	flag.Parse()
	if o.slow.mode != "" && o.slow.mode != "report" {
		child, code, err := vnet.Reexec()
		if err != nil {
			fmt.Fprintln(os.Stderr, "bench:", err)
			os.Exit(1)
		}
		if !child {
			os.Exit(code)
		}
	}
	runtime.LockOSThread() // see processes.run
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, &o); err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

// mode returns what the flags ask to measure, and its make target. It sets the defaults that depend on it.
func (o *options) mode() (measure func(context.Context, *options, *report) error, target string) {
	keys, duration := 100_000, 5*time.Second
	switch {
	case o.redisPort:
		measure, target = runRedisPort, "bench-redis"
	case o.pipelines:
		measure, target, keys = runPipelines, "bench-pipelines", 10_000
		if !given("value-size") {
			o.value = 100
		}
		if !given("rounds") {
			o.rounds = 21 // a pipeline takes milliseconds, so single times vary widely
		}
	case o.watchers > 0:
		measure, target = runWatch, "bench-watch"
	case len(o.backups) > 0:
		measure, target = runBackups, "bench-backup"
	case len(o.guests) > 0:
		measure, target, duration = runWasm, "bench-wasm-serve", 2*time.Second
	case o.follow:
		measure, target, keys, duration = runFollow, "bench-follow", 5_000_000, 20*time.Second
	case o.overload:
		measure, target = runOverload, "bench-overload"
	case o.slow.mode == "false-alarms":
		measure, target, duration = runFalseAlarms, "bench-false-alarms", 10*time.Minute
	case o.slow.mode == "etcd":
		measure, target, keys, duration = runSlow, "bench-slow-etcd", 10_000, 8*time.Second
	case o.slow.mode != "":
		measure, target, duration = runSlow, "bench-slow", 10*time.Second
	case o.pairs > 0:
		measure, target = runImport, fmt.Sprintf("bench-import PAIRS=%d", o.pairs)
	case len(o.each) > 0:
		measure, target = runShards, "bench-shards"
	case o.growth.on:
		measure, target, keys, duration = runGrowth, "bench-growth", 75_000, 2*time.Second
	case o.grow:
		measure, target, duration = runMemory, "bench-memory", 2*time.Second
	case o.baseline != "":
		measure, target, keys, duration = runBaseline, "bench-baseline BASELINE="+filepath.Base(o.baseline), 3_000_000, 3*time.Second
		if !given("write-duration") {
			o.writeDuration = time.Minute // a journal fills in about half of that
		}
	case o.large:
		measure, target, keys, duration = runLarge, "bench-large", 50_000_000, 20*time.Second
	default:
		measure, target, keys, duration = runCompare, "bench-compare", 5_000_000, 2*time.Second
	}
	o.keys, o.duration = cmp.Or(o.keys, keys), cmp.Or(o.duration, duration)
	return measure, target
}

func run(ctx context.Context, o *options) error {
	measure, target := o.mode()
	if o.rounds < 1 {
		return fmt.Errorf("--rounds %d, want 1 or more", o.rounds)
	}
	if min(o.duration, o.writeDuration, o.warmUp, o.recovery, o.settle) <= 0 {
		return errors.New("--duration, --write-duration, --warm-up, --recovery and --settle must be more than 0")
	}
	if o.keep != "" {
		if err := os.MkdirAll(o.keep, 0o755); err != nil {
			return err
		}
	}
	disk, err := diskOf(cmp.Or(o.keep, os.TempDir()))
	if err != nil {
		return err
	}
	r := &report{
		Date: time.Now().Format("2006-01-02"), Commit: commit(ctx), Disk: disk,
		Command: command(target), Machine: machine(), Rounds: o.rounds, Shards: o.shards,
		Batch: o.batch, ValueSize: o.value, KeySpace: o.keys, Seconds: o.duration.Seconds(), WriteSeconds: o.writeDuration.Seconds(),
	}
	return measure(ctx, o, r)
}

// progress prints a line with the time of day to standard error.
func progress(format string, args ...any) {
	fmt.Fprintln(os.Stderr, time.Now().Format(time.TimeOnly), fmt.Sprintf(format, args...))
}

// given reports whether a flag is on the command line.
func given(name string) (found bool) {
	flag.Visit(func(f *flag.Flag) { found = found || f.Name == name })
	return found
}

// inTurn yields the round and each item, for a number of rounds. Each round begins with another item, because the
// machine's speed changes over time.
func inTurn[T any](rounds int, items []T) iter.Seq2[int, T] {
	return func(yield func(int, T) bool) {
		for round := range rounds {
			for i := range items {
				if !yield(round, items[(round+i)%len(items)]) {
					return
				}
			}
		}
	}
}

const callTimeout = 30 * time.Second

// load returns the load that the flags describe.
func (o *options) load(store benchload.Store, callers int) *benchload.Load {
	return &benchload.Load{Store: store, Batch: o.batch, ValueSize: o.value, Keys: o.keys, Callers: callers, Duration: o.duration, Timeout: callTimeout}
}

// measureOp measures one operation. Any failed call is an error.
func measureOp(ctx context.Context, l *benchload.Load, op string) (benchload.Result, error) {
	return measureSeen(ctx, l, op, new(benchload.Seen))
}

// measureSeen is measureOp for a caller that watches the progress.
func measureSeen(ctx context.Context, l *benchload.Load, op string, seen *benchload.Seen) (benchload.Result, error) {
	r := l.Measure(ctx, op, seen)
	if r.Errors > 0 && ctx.Err() == nil {
		return r, fmt.Errorf("%d calls failed, the first: %s", r.Errors, r.FirstError)
	}
	return r, context.Cause(ctx)
}

// command returns the command that repeats the measurement, without flags that only name
// programs and files.
func command(target string) string {
	var flags []string
	flag.Visit(func(f *flag.Flag) {
		if !slices.Contains([]string{"manykv", "etcd", "kvrocks", "valkey", "redis", "large", "grow", "baseline", "dir", "into", "door", "pipelines", "watchers", "backups", "follow", "import", "overload", "slow", "growth", "release", "profiles", "wasm"}, f.Name) {
			flags = append(flags, "--"+f.Name+" "+f.Value.String())
		}
	})
	if len(flags) == 0 {
		return "make " + target
	}
	return fmt.Sprintf("make %s BENCHFLAGS='%s'", target, strings.Join(flags, " "))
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
