package server

import (
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"github.com/manykv/manykv/internal/exitcode"
)

// load reads the settings of a command line, an environment and a file's text.
func load(t *testing.T, line string, environment map[string]string, text string) (*Config, string, error) {
	t.Helper()
	set := pflag.NewFlagSet("server", pflag.ContinueOnError)
	flags := AddFlags(set)
	args, dir := strings.Fields(line), t.TempDir()
	if text != "" {
		file := filepath.Join(dir, "server.toml")
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		args = append(args, "--config", file)
	}
	if err := set.Parse(args); err != nil {
		return nil, "", err
	}
	c, err := flags.Load(func(name string) (string, bool) {
		value, ok := environment[name]
		return value, ok
	})
	return c, dir, err
}

const wholeFile = `name = "file"
data_dir = "data"
listen = "127.0.0.1:1"
ca_file = "ca.crt"
cert_file = "/etc/n1.crt"
key_file = "n1.key"
gossip_key_file = "gossip.key"
join = ["a:1", "b:1"]
bootstrap_expect = 2
`

func TestAFlagWinsOverTheEnvironmentAndThatOverTheFile(t *testing.T) {
	environment := map[string]string{
		"MANYKV_NAME": "environment", "MANYKV_LISTEN": "127.0.0.1:2", "MANYKV_JOIN": "c:2, d:2", "MANYKV_SHARDS": "7",
		"MANYKV_JOURNAL_BYTES": "64GiB",
	}
	cfg, dir, err := load(t, "--name flag --key-file k.key --max-key-bytes 100", environment, wholeFile)
	if err != nil {
		t.Fatal(err)
	}
	want := &Config{
		Name:            "flag",        // flag over environment over file
		Listen:          "127.0.0.1:2", // environment over file
		Join:            []string{"c:2", "d:2"},
		BootstrapExpect: 2, // file
		Shards:          7, // environment
		JournalBytes:    64 << 30,
		MaxKeyBytes:     100,
		DataDir:         filepath.Join(dir, "data"), // from a file: relative to its directory
		CAFile:          filepath.Join(dir, "ca.crt"),
		CertFile:        "/etc/n1.crt",
		KeyFile:         "k.key", // from a flag: relative to the working directory
		GossipKeyFile:   filepath.Join(dir, "gossip.key"),
		FoundedFile:     filepath.Join(dir, "server.toml.founded"),
		databases:       map[int]string{},
		file:            filepath.Join(dir, "server.toml"),
	}
	if !reflect.DeepEqual(cfg, want) {
		t.Errorf("got  %+v\nwant %+v", cfg, want)
	}
}

func TestAFlagCanSetBackToNothing(t *testing.T) {
	cfg, _, err := load(t, "--bootstrap-expect 0 --join x:1", map[string]string{"MANYKV_JOIN": "y:1"}, wholeFile)
	if err != nil || cfg.BootstrapExpect != 0 || !reflect.DeepEqual(cfg.Join, []string{"x:1"}) {
		t.Errorf("got %+v, %v, want no bootstrap_expect and to join x:1 alone", cfg, err)
	}
}

func TestWhatIsWrongWithSettingsIsSaid(t *testing.T) {
	for _, c := range []struct {
		name, line  string
		environment map[string]string
		file        string
		says        string
	}{
		{"a number in the environment", "", map[string]string{"MANYKV_SHARDS": "many"}, wholeFile, `MANYKV_SHARDS="many"`},
		{"a misspelt setting", "", nil, wholeFile + "bootstrap_except = 3\n", `line 10: unknown setting "bootstrap_except"`},
		{"a setting of the wrong kind", "", nil, "\nname = 3", "line 2: "},
		{"missing settings", "--name n1 --data-dir d", nil, "", "missing: ca_file, cert_file, key_file, gossip_key_file"},
		{"a bound, with its place", "", nil, wholeFile + "shards = 257\n", "server.toml, line 10: shards 257, want 0 to 256"},
		{"a bound, given elsewhere", "--shards 258", nil, wholeFile + "shards = 257\n", "shards 258, want 0 to 256"},
		{"how to give it", "--name n1", nil, "", "(--data-dir), in the environment (MANYKV_DATA_DIR)"},
		{"who makes the files", "--data-dir d --ca-file c --cert-file c --gossip-key-file g", nil, "", "missing: key_file; set each as a flag (--key-file), " +
			"in the environment (MANYKV_KEY_FILE) or in the --config file (key_file); 'manykv cert ca' creates"},
	} {
		t.Run(c.name, func(t *testing.T) {
			if cfg, _, err := load(t, c.line, c.environment, c.file); err == nil || !strings.Contains(err.Error(), c.says) {
				t.Errorf("got %+v, %v, want an error that says %q", cfg, err, c.says)
			}
		})
	}
}

// TestASettingThatCannotBeIsWrongUse: an invalid setting is a usage error that names it.
func TestASettingThatCannotBeIsWrongUse(t *testing.T) {
	for _, c := range []struct{ flag, value, says string }{
		{"listen", "foo", `listen "foo", want host:port`},
		{"listen", "http://n1:7400", `listen "http://n1:7400", want host:port: write n1:7400`},
		{"listen", "127.0.0.1:dns", `listen "127.0.0.1:dns", want host:port`},
		{"listen", ":7400", "missing: advertise (host:port); listen names no host that others could use"},
		{"listen", "[::]:7400", "missing: advertise"},
		{"listen", "", "missing: advertise"},
		{"advertise", "foo", `advertise "foo", want host:port`},
		{"advertise", "n1:0", `advertise "n1:0", want host:port`},
		{"advertise", "fd00::5:7400", "write [fd00::5]:7400"},
		{"advertise", "0.0.0.0:7400", "advertise 0.0.0.0:7400 names no host that others could use"},
		{"advertise", "[::]:7400", "advertise [::]:7400 names no host"},
		{"join", "a:1,b", `join "b", want host:port`},
		{"join", "", "bootstrap_expect 2, but there is no address to join"},
		{"bootstrap-expect", "129", "bootstrap_expect 129, want 0 to 128"},
		{"bootstrap-expect", "-1", "bootstrap_expect -1, want 0 to 128"},
		{"shards", "257", "shards 257, want 0 to 256"},
		{"replicas", "-1", "replicas -1, want 0 to 64"},
		{"auto-split", "never", `auto_split "never", want on or off`},
		{"heal-after", "soon", `heal_after "soon", want a duration above 0, such as 30m, or off`},
		{"heal-after", "30ms", "heal_after 30ms, want at least 1s"},
		{"avoid-slow-nodes", "maybe", `avoid_slow_nodes "maybe", want true or false`},
		{"zone", "eu 1a", `zone "eu 1a", want letters`},
		{"log-store", "x", `log_store "x", want wal or boltdb`},
		{"log-level", "loud", `log_level "loud", want debug, info, warn or error`},
		{"redis-read", "stale", `redis_read "stale", want linearizable, leader or lease`},
		{"redis-databases", "16385=a", `redis_databases "16385=a", want NUMBER=BUCKET, such as 1=sessions, with a number up to 16384`},
		{"redis-databases", "1=a,1=b", `redis_databases "1=b": database 1 is "a" already`},
		{"redis-databases", "1=redis", `redis_databases "1=redis", want another bucket for database 0, whose default is "redis"`},
		{"redis-multi", "some", `redis_multi "some", want atomic or batch`},
		{"redis-advertise", ":6379", `redis_advertise ":6379", want a host:port that clients can reach`},
		{"redis-master-name", "a b", `redis_master_name "a b", want ASCII without spaces`},
		{"redis-order", "some", `redis_order "some", want full or tag`},
		{"max-key-bytes", "-1", "max_key_bytes -1: "},
		{"max-value-bytes", "9000000", "max_value_bytes 9000000: "},
		{"max-batch-keys", "2000000", "max_batch_keys 2000000: "},
		{"max-batch-bytes", "-7", "max_batch_bytes -7: "},
		{"journal-bytes", "8388607", "journal_bytes 8388607, want 0 or at least 8388608"},
		{"http", "9400", `http "9400", want host:port`},
		{"http", "http://127.0.0.1:9400", "want host:port: write 127.0.0.1:9400"},
		{"pprof", "true", "pprof needs http"},
		{"api", "8400", `api "8400", want host:port`},
		{"api-tls", "true", "api_tls true needs an address of its own in api"},
		{"api-hosts", "http://a", `host "http://a", want a name without scheme and port`},
		{"otlp", "127.0.0.1:4318", `otlp "127.0.0.1:4318", want a URL`},
		{"slow-call", "-1s", `slow_call "-1s", want a duration above 0`},
		{"slow-call", "never", `slow_call "never", want a duration`},
		{"memory", "100MiB", "memory 104857600, want 0 or at least 256MiB"},
		{"cache-bytes", "-1", "cache_bytes -1, want 0 or at least 1048576"},
		{"value-cache-bytes", "-1", "value_cache_bytes -1, want 0 or at least 1048576"},
		{"write-buffer-bytes", "7", "write_buffer_bytes 7, want 0 or at least 1048576"},
		{"request-bytes", "-1", "request_bytes -1, want 0 or at least 1048576"},
		{"request-bytes", "1MB", "request_bytes 1000000, want 0 or at least 1048576"},
		{"transfer-rate-bytes", "100KiB", "transfer_rate_bytes 102400, want 0 or at least 1048576"},
		{"carrier", "pigeon", `carrier "pigeon", want auto, tcp or quic`},
	} {
		t.Run(c.flag+"="+c.value, func(t *testing.T) {
			environment := map[string]string{"MANYKV_" + strings.ToUpper(strings.ReplaceAll(c.flag, "-", "_")): c.value}
			_, _, err := load(t, "", environment, wholeFile)
			if exit, ok := errors.AsType[exitcode.Exit](err); !ok || exit.Code != exitcode.Misused || !strings.Contains(err.Error(), c.says) {
				t.Errorf("got %v, want a usage error that says %q", err, c.says)
			}
		})
	}
}

func TestEverySettingHasAHelp(t *testing.T) {
	all := Settings()
	for _, s := range all {
		if s.Help == "" {
			t.Errorf("%s has no help", s.Name)
		}
	}
	if len(help) != len(all) {
		t.Errorf("got %d helps, want %d", len(help), len(all))
	}
}

func TestHealingCanBeSwitchedOff(t *testing.T) {
	for _, off := range []string{`false`, `"off"`} {
		cfg, _, err := load(t, "", nil, wholeFile+"heal_after = "+off+"\navoid_slow_nodes = "+off)
		if err != nil || cfg.node().HealAfter >= 0 || !cfg.node().KeepSlowNodes {
			t.Errorf("%s: got %+v, %v, want both off", off, cfg, err)
		}
	}
}
