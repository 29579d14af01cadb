package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"strings"
	"testing"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/cmd/internal/local"
	"github.com/manykv/manykv/internal/exitcode"
	"github.com/manykv/manykv/internal/terminal"
	"github.com/manykv/manykv/kv"
)

func TestWrongUseExitsWith2AndAHelpfulLine(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir) // no .manykv here
	writeFile(t, dir, "program.go", nil)
	for _, c := range []struct {
		line string // in words
		says string
	}{
		{"nonsense", `unknown command "nonsense"`},
		{"bucket", "manykv bucket needs a command: create, delete, list, rename, replace, set"},
		{"bucket drop", `unknown command "drop" of manykv bucket`},
		{"cert server", "want one of: ca, client, gossip-key, list, node, renew"},
		{"get", "BUCKET and KEY are missing"},
		{"get files", "KEY is missing"},
		{"get files k v", "get takes BUCKET and KEY, got 3 arguments"},
		{"status foo", `status takes no arguments, got "foo"`},
		{"bucket list foo", `bucket list takes no arguments, got "foo"`},
		{"version foo", `version takes no arguments, got "foo"`},
		{"cert ca --through", "unknown flag: --through"},
		{"--through cert ca --cluster c", "unknown flag: --through"},
		{"get files k -o yaml", `--output "yaml", want json or table`},
		{"help nothing", `unknown command "nothing"`},
		{"help bucket nothing", `unknown command "bucket nothing"`},
		{"get files k --nonsense", "unknown flag: --nonsense"},
		{"get files k --timeout soon", `--timeout "soon", want a duration, such as 250ms, 5s, 2m or 7d`},
		{"get files k --timeout 0s", "--timeout 0s, want more than 0"},
		{"get files k", "'manykv up' starts a cluster"},
		{"get files k --addr 127.0.0.1:1", "--addr needs --ca-file, --cert-file and --key-file"},
		{"cas files k v --version x", `--version "x", want a whole number, 0 or more`},
		{"cas files k v --version 99999999999999999999", "value out of range"},
		{"cas files k v --version -1", `--version "-1", want a whole number, 0 or more`},
		{"up --nodes -99999999999999999999", "value out of range"},
		{"up --nodes x", `--nodes "x", want a whole number`},
		{"get files k --through=perhaps", `--through "perhaps", want true or false`},
		{"get files k --addr foo", `--addr "foo", want host:port`},
		{"get files k --addr https://n1:7400/", `--addr "https://n1:7400/", want host:port: write n1:7400`},
		{"get files k --addr n1:7400,n2", `--addr "n2", want host:port`},
		{"set", "BUCKET, KEY and VALUE are missing"},
		{"set files k hello world", "set takes BUCKET, KEY and VALUE, got 4 arguments"},
		{"set-many", "BUCKET is missing"},
		{"set-many files key", `argument "key", want KEY=VALUE`},
		{"get-many", "BUCKET and KEY are missing"},
		{"get-many files", "KEY is missing"},
		{"delete-many files", "usage: manykv delete-many BUCKET KEY..."},
		{"import files", "SOURCE is missing"},
		{"import files . --verify-addr n1:7400", "--verify-addr needs --verify or --verify-only"},
		{"import files . --verify --verify-addr n1", `--verify-addr "n1", want host:port`},
		{"import files . --parallel 0", "--parallel 0, want 1 to 64"},
		{"import files program.go --parallel 65", "--parallel 65, want 1 to 64"},
		{"import files program.go --follow", "--follow is for a directory, program.go is a file"},
		{"import files - --verify", "--verify reads SOURCE again, which a pipe cannot do"},
		{"import files . --format ndjson", "flags that describe the input are for a file of pairs, . is a directory"},
		{"import files . --key-column id", "flags that describe the input are for a file of pairs, . is a directory"},
		{"import files app.env --references on", `"on", want keep or expand`},
		{"import files program.go --key-column id --format env", "the format env has no columns to choose, want csv, parquet or ndjson"},
		{"export files a.xlsx", "cannot write a .xlsx file: want a name that ends with .ndjson, .csv, .tsv or .parquet"},
		{"export files a.parquet.gz", "already compressed"},
		{"export files --format env", "want ndjson, csv, tsv or parquet"},
		{"export files a.csv --resume", "--resume is for uncompressed NDJSON"},
		{"export files --format parquet --cursor 1", "--cursor cannot continue"},
		{"export files . --format csv", "--format is for a file of pairs"},
		{"import files program.go --value-column=", "--value-column is empty"},
		{"set-many files a=1 --key-column id", "are for standard input, not for KEY=VALUE arguments"},
		{"import files program.go --format nonsense", `unknown format "nonsense"`},
		{"import files . --resume state", "which is imported"},
		{"set files t -h", "-h in place of VALUE; a VALUE that begins with a dash comes after --, as in: manykv set BUCKET KEY -- -h"},
		{"set files t -hello", "a VALUE that begins with a dash comes after --"},
		{"set files t -x", "unknown shorthand flag: 'x' in -x; a VALUE that begins with a dash comes after --"},
		{"cas files t -h --absent", "a VALUE that begins with a dash comes after --"},
		{"set files t v --file program.go", "want either VALUE or --file"},
		{"set files t", "VALUE is missing"},
		{"import files . --resume s --verify-only", "--resume cannot be used with --verify-only"},
		{"export files --json", "--json needs a FILE"},
		{"export files - --json", "--json needs a FILE"},
		{"export files - --resume", "--resume needs a FILE"},
		{"export files --resume", "--resume needs a FILE"},
		{"export files a --cursor 0", "--cursor is for standard output"},
		{"export", "BUCKET is missing"},
		{"export files a b", "export takes BUCKET and FILE, got 3 arguments"},
		{"keys", "BUCKET is missing"},
		{"keys files --limit -5", "--limit"},
		{"incr files", "KEY is missing"},
		{"incr files k five", `DELTA "five", want a 64-bit integer`},
		{"incr files k -9223372036854775809", `DELTA "-9223372036854775809", want a 64-bit integer`},
		{"incr files k -5 7", "incr takes BUCKET, KEY and DELTA, got 4 arguments"},
		{"incr files k -5 --timeout 0s", "--timeout 0s, want more than 0"},
		{"set -1 -2 -3 --timeout 0s", "--timeout 0s, want more than 0"},
		{"help -5", `unknown command "-5"`},
		{"cas files k v", "want either --version or --absent"},
		{"cas files k v --version 1 --absent", "want either --version or --absent"},
		{"cas files k v --version 0", "--version 0, want 1 or more"},
		{"bucket delete files", "Without a terminal to confirm on, --yes is required"},
		{"status --watch=0s", "--watch 0s, want more than 0"},
		{"status --watch --wait 1s", "--watch and --wait cannot be combined"},
		{"node", "manykv node needs a command: add, drain, list, remove, replace, undrain"},
		{"node add", "ADDR is missing"},
		{"node add here", `ADDR "here", want host:port`},
		{"node add n1:7400 --within -1s", "--within -1s, want 0 or more"},
		{"node remove n1 --wait=false --within 1s", "--within with --wait=false"},
		{"node replace n1", "ADDR is missing"},
		{"wasm", "manykv wasm needs a command: example, init, inspect, plug, run, serve"},
		{"wasm run", "GUEST.wasm is missing"},
		{"wasm inspect a b", "wasm inspect takes GUEST.wasm, got 2 arguments"},
		{"wasm run g --memory --bucket-map files", `--bucket-map "files", want ID=BUCKET`},
		{"wasm run g --memory --bucket-map a=b:c", `--bucket-map "a=b:c"`},
		{"wasm run g --memory --bucket-map a=b --bucket-map a=c", `"a" is bucket "b" already`},
		{"wasm run g --memory --read-only a", "no --bucket-map has this ID"},
		{"wasm run g --memory --bucket-map a=b --deny a", "this ID is also in --bucket-map"},
		{"wasm run g --memory --env A", `--env "A", want NAME=VALUE`},
		{"wasm run g --memory --dir nothing", `--dir "nothing", open nothing: no such file`},
		{"wasm run g --memory --dir .::data", `the guest's path is "data", want an absolute one`},
		{"wasm run g --memory --dir .::", `--dir ".::", want HOST or HOST::GUEST`},
		{"wasm serve g --memory --dir .::/a --writable-dir .::/a", `--writable-dir ".::/a"`},
		{"wasm run g --memory --max-memory 0", "--max-memory 0, want 1 to 4095"},
		{"wasm run g --memory --invoke f --returns number", `--returns "number", want string or result`},
		{"wasm run g --memory --returns string", "--returns works only with --invoke"},
		{"wasm run g x --memory --invoke f", "takes no arguments"},
		{"wasm run g --memory --run-timeout -1s", "--run-timeout -1s, want 0 or more"},
		{"wasm run g --bucket-map =files", "'manykv up' starts a cluster"},
		{"wasm serve g --memory --listen here", `--listen "here", want host:port`},
		{"wasm serve g --memory --http here", `--http "here", want host:port`},
		{"wasm plug g", "-o FILE is missing"},
		{"wasm init go dir", `LANGUAGE "go", want js or rust`},
		{"wasm serve g --memory --max-body 0", "--max-body 0, want 1 to 1024"},
		{"wasm serve g --memory --concurrent 0", "--concurrent 0, want 1 to 10000"},
		{"wasm serve g --memory --request-timeout 0s", "--request-timeout 0s, want more than 0"},
		{"node replace n1 here", `ADDR "here", want host:port`},
		{"debug", "manykv debug needs a command: hash, log"},
		{"debug log", "--data-dir is missing"},
		{"debug log --data-dir d --from 3 --to 2", "--from 3 --to 2, want no less than --from"},
		{"debug log --data-dir d --log-store x", `--log-store "x", want wal or boltdb`},
		{"debug log --data-dir d --shard -1", "--shard -1, want 0 to 1024"},
		{"debug hash", "want either --data-dir or --online"},
		{"debug hash --data-dir d --online", "want either --data-dir or --online"},
		{"debug hash --data-dir d --shard 1025", "--shard 1025, want 0 to 1024"},
		{"status --wait -1s", "--wait -1s, want 0 or more"},
		{"bench --batch 0", "--batch 0, want 1 to 10000"},
		{"bench --batch 10000 --value-size 10000", "want at most"},
		{"bench --ops get,put", "want some of set-many,get-many"},
		{"bench --duration 0s", "--duration 0s, want more than 0"},
		{"up --nodes 0", "--nodes 0, want 1 to 16"},
		{"up --shards -1", "--shards -1, want 0 to"},
		{"up --redis-multi x", `"x", want atomic or batch`},
		{"up --port 70000", "--port 70000, want 1 to 65535"},
		{"cert ca", "--cluster is missing"},
		{"cert node", "NAME is missing"},
		{"cert client app", "--addr is missing"},
		{"kubernetes", "manykv kubernetes needs a command: certs"},
		{"kubernetes certs", "--cluster is missing"},
		{"kubernetes certs --cluster a --ca-secret b --secret c --nodes 129", "--nodes 129, want 1 to 128"},
		{"kubernetes certs --cluster a --ca-secret b --secret b", "name the same Secret"},
		{"kubernetes certs --cluster a --ca-secret b --secret c --addr here", `--addr "here", want host:port`},
		{"server", "missing: data_dir, ca_file"},
		{"server", "'manykv cert node' a node's certificate and key"},
	} {
		t.Run(c.line, func(t *testing.T) {
			r := runHere(t, nil, strings.Fields(c.line)...)
			r.mustFail(t, exitcode.Misused, c.says)
			if !strings.Contains(r.stderr, "--help'.") {
				t.Errorf("got\n%s\nwant it to name --help", r.stderr)
			}
		})
	}
}

func TestFailuresBeforeTheNetworkExitWith1(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)
	broken := filepath.Join(dir, "broken.toml")
	if err := os.WriteFile(broken, []byte("addrs = 7"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		line string
		says string
	}{
		{"get files k --config nowhere.toml", "nowhere.toml"},
		{"get files k --config broken.toml", "broken.toml"},
		{"import files nowhere", "nowhere"},
		{"set files k --file nowhere", "value file: open nowhere"},
		{"import files " + os.DevNull, os.DevNull + " is neither a directory nor a file"},
		{"debug log --data-dir nowhere", "nowhere is no data directory of a node: it has no identity.json"},
		{"debug hash --data-dir nowhere", "nowhere is no data directory of a node"},
		{"server --config nowhere.toml", "nowhere.toml"},
		{"server --config broken.toml", "addrs"},
		{"cert ca --cluster Capital", `"Capital"`},
		{"cert node n1", "no CA in certs: run 'manykv cert ca --dir certs --cluster NAME' first"},
		{"cert client app --addr n1:7400 --dir nowhere", "no CA in nowhere: run 'manykv cert ca --dir nowhere --cluster NAME' first"},
	} {
		t.Run(c.line, func(t *testing.T) {
			runHere(t, nil, strings.Fields(c.line)...).mustFail(t, exitcode.Failed, c.says)
		})
	}
}

func TestHelpAndVersionExitWith0(t *testing.T) {
	for _, c := range []struct{ line, says string }{
		{"", "Clusters:"},
		{"help", "Data:"},
		{"--version", "manykv version "},
		{"server --help", "bootstrap_expect = 3"},
		{"up --help", "client.toml"},
		{"set-many --help", `{"key":"k","value_base64":"AP8="}`},
		{"get-many --help", "The output is always NDJSON."},
		{"get-many --help", "in calls of at most 1,000 keys"},
		{"bucket create --help", "1 failure, including an invalid bucket name, key or value"},
		{"set -h", "--file"},
		{"set files -h", "--file"},
		{"set files k --help", "--file"},
		{"set --help", "1 failure, including an invalid bucket name, key or value"},
		{"status --help", "0 every node answers and every shard has a leader"},
		{"bench --help", "Use a disposable cluster"},
		{"import --help", "by default 8388608 bytes"},
		{"server --help", "the largest allowed, 8MiB"},
		{"help bucket create", "Create a bucket, a namespace"},
		{"keys --help", "refuses its earlier cursors"},
		{"incr --help", "incr stats visits -5"},
		{"cas --help", "3 the key has another version"},
		{"export --help", "The export of a spread bucket is not a snapshot"},
		{"export --help", "--resume continues it"},
		{"import --help", "one line of up to 64 MiB"},
		{"import --help", "removes STATE-FILE"},
		{"bucket delete --help", "Only a backup can bring them back."},
		{"get --help", `{"key":"k","value":"text","version":17}`},
		{"status --help", "+n4=7 marks a replica that does not vote"},
		{"node add --help", "manykv node add 10.0.0.4:7400"},
		{"node remove --help", "--yes is required:\neach shard has one replica less"},
		{"node replace --help", "never start it again"},
		{"node replace --help", "while NAME leaves it"},
		{"node list --help", "running, but not a member"},
		{"debug log --help", "only entries known to be committed are printed"},
		{"debug hash --help", "manykv debug hash --online"},
		{"server --help", "--journal-bytes"},
		{"version", runtime.Version() + " " + runtime.GOOS + "/" + runtime.GOARCH + "\n"},
		{"completion bash", "bash completion V2 for manykv"},
	} {
		r := runHere(t, nil, strings.Fields(c.line)...)
		if r.code != 0 || !strings.Contains(r.stdout, c.says) || r.stderr != "" {
			t.Errorf("%q: got exit code %d,\n%s%s\nwant 0 and %q", c.line, r.code, r.stdout, r.stderr, c.says)
		}
	}
}

func TestHelpListsDataCommandsFirst(t *testing.T) {
	help := runHere(t, nil, "--help").stdout
	data, clusters := strings.Index(help, "\nData:\n"), strings.Index(help, "\nClusters:\n")
	if data < 0 || clusters < data {
		t.Errorf("got\n%s\nwant the data commands before those for clusters", help)
	}
}

func TestTheBuildIsDescribedAsItWasStamped(t *testing.T) {
	built := " " + runtime.Version() + " " + runtime.GOOS + "/" + runtime.GOARCH
	stamped := &debug.BuildInfo{Main: debug.Module{Version: "v1.2.3"}}
	stamped.Settings = []debug.BuildSetting{{Key: "vcs.revision", Value: "c0ffee"}, {Key: "vcs.modified", Value: "false"}}
	modified := &debug.BuildInfo{Main: debug.Module{Version: "(devel)"}}
	modified.Settings = []debug.BuildSetting{{Key: "vcs.revision", Value: "c0ffee"}, {Key: "vcs.modified", Value: "true"}}
	for _, c := range []struct {
		info *debug.BuildInfo
		want string
	}{
		{nil, "manykv (devel)" + built},
		{&debug.BuildInfo{}, "manykv (devel)" + built},
		{stamped, "manykv v1.2.3 (commit c0ffee)" + built},
		{modified, "manykv (devel) (commit c0ffee, modified)" + built},
	} {
		if got := describeBuild(c.info); got != c.want {
			t.Errorf("got %q, want %q", got, c.want)
		}
	}
}

// TestHintsAreForTheCommandThatFailed: suggestions must be possible.
func TestHintsAreForTheCommandThatFailed(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, file := range []string{local.PlanFile, clientFile} {
		writeFile(t, defaultDir, file, nil)
	}
	none := fmt.Errorf("%w: no bucket", kv.ErrNoSuchStore)
	late := fmt.Errorf("%w: %w", kv.ErrUnavailable, context.DeadlineExceeded)
	lateWrite := fmt.Errorf("%w: %w", kv.ErrUnknown, context.DeadlineExceeded)
	for _, c := range []struct {
		line    string
		err     error
		reached bool
		want    string
	}{
		{"get files k", none, true, "'manykv bucket list' lists the buckets"},
		{"set files k v", none, true, "use --create to create it, or run 'manykv bucket create files'"},
		{"import files dir", none, true, "use --create to create it, or run 'manykv bucket create files'"},
		{"import files dir --verify-only", none, true, "'manykv bucket list' lists the buckets"},
		{"get a:b k", none, true, ""},
		{"get files k", kv.ErrUnavailable, true, "run 'manykv status' to see which nodes and shards respond"},
		{"get files k", kv.ErrUnavailable, false, "is the cluster running? 'manykv up' starts it"},
		{"get files k", late, true, "run 'manykv status' to see which nodes and shards respond"},
		{"get files k --timeout 20ms", late, true, "--timeout 20ms may be too short; the default is 10s"},
		{"set files k v --timeout 20ms", lateWrite, true, "--timeout 20ms may be too short; the default is 10s"},
		{"get files k --timeout 20ms", kv.ErrUnavailable, true, "run 'manykv status' to see which nodes and shards respond"},
		{"get files k --timeout 20ms", late, false, "--timeout 20ms may be too short to connect. Is the cluster running? 'manykv up' starts it"},
		{"get files k --config other.toml", kv.ErrUnavailable, false, unheardHint},
		{"get files k --addr n1:7400", kv.ErrUnavailable, false, unheardHint},
		{"bucket create files", exitcode.Hint(kv.ErrExists, "a hint of its own"), true, "a hint of its own"},
	} {
		p, _, _ := newProgram("")
		cmd, rest, err := p.root().Find(strings.Fields(c.line))
		if err == nil {
			err = cmd.ParseFlags(rest)
		}
		if err != nil {
			t.Fatal(err)
		}
		if c.reached {
			p.client.Store(new(client.Client))
		}
		if got := p.hint(cmd, c.err); got != c.want {
			t.Errorf("%s: %v: got the hint %q, want %q", c.line, c.err, got, c.want)
		}
	}
	p, _, _ := newProgram("")
	p.lookupEnv = func(string) (string, bool) { return "other.toml", true }
	if got := p.hint(p.root(), kv.ErrUnavailable); got != unheardHint {
		t.Errorf("with MANYKV_CONFIG: got the hint %q, want %q", got, unheardHint)
	}
}

func TestOutputThatCannotBeWrittenIsAFailure(t *testing.T) {
	p, _, stderr := newProgram("")
	p.Out = &terminal.Output{Writer: brokenPipe{}}
	dir := filepath.Join(t.TempDir(), "certs")
	code := p.run(t.Context(), []string{"cert", "ca", "--dir", dir, "--cluster", "c"})
	if code != exitcode.Failed || !strings.Contains(stderr.String(), errBrokenPipe.Error()) {
		t.Errorf("got exit code %d and %q, want %d and the error of the output", code, stderr, exitcode.Failed)
	}
}
