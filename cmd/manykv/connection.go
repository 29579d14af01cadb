package main

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/cmd/internal/address"
	"github.com/manykv/manykv/cmd/internal/local"
	"github.com/manykv/manykv/cmd/internal/server"
	"github.com/manykv/manykv/internal/config"
	"github.com/manykv/manykv/internal/exitcode"
	"github.com/manykv/manykv/internal/terminal"
	"github.com/manykv/manykv/kv"
)

const (
	// clientFile is written by `up` and `cert client` and read by data commands.
	clientFile = local.ClientFile
	// defaultDir is where `up` creates a cluster and data commands look for one.
	defaultDir = local.DefaultDir
	// packagedFile is the configuration of a node that the packages' systemd unit runs.
	packagedFile = "/etc/manykv/manykv.toml"
	// defaultTimeout of a call is long enough for an election and the retries
	// after it.
	defaultTimeout = 10 * time.Second
	// answerWait bounds the wait for the first answer of any node in interactive use, unless
	// --timeout is set: a running node answers in milliseconds.
	answerWait = 2 * time.Second
	// connectTime is what connecting may take: some round trips, and certificates to verify.
	connectTime = 100 * time.Millisecond
)

// connection holds the flags that select the cluster and how to reach it.
type connection struct {
	config     string
	context    string
	addrs      []string
	through    bool
	level      string // consistency level of reads; "": as configured
	ca         string
	cert       string
	key        string
	timeout    time.Duration
	timeoutSet bool // --timeout was set: wait for a cluster that is starting

	packagedFile string // the constant of that name, except in tests
}

// exitsHelp ends the help of data commands.
const exitsHelp = `

Exit codes: 0 success; 1 failure, including an invalid bucket name, key or value; 2
usage error.`

const connectionHelp = `Commands that connect to a cluster accept these flags, before or after the command:
--config, --context, --addr, --ca-file, --cert-file, --key-file, --through, --read,
--timeout and --output. They use the first cluster configuration found in this order:

  1. --config FILE, or --context NAME (see 'manykv context')
  2. the file named by MANYKV_CONFIG
  3. .manykv/client.toml in the current directory: the cluster of 'manykv up'
  4. node settings in the environment (MANYKV_CERT_FILE and others), as in a
     node's pod
  5. the current context, set by 'manykv context use'

FILE is a client.toml, as written by 'manykv cert client', or the configuration of a
node. With the latter, commands use the node's address and certificate.

Other flags override the configuration. --addr replaces the addresses, and so does
MANYKV_ADDR unless --config or --context is given. Both accept several addresses,
separated by commas. One reachable node is enough: the others are discovered from it.
With addresses, --ca-file, --cert-file and --key-file, 3 to 5 are skipped. An empty
MANYKV_CONFIG or MANYKV_ADDR is an error, because the next choice may be another cluster.

Reads prefer the nodes in the client's zone: zone in FILE, or else MANYKV_ZONE. Their
consistency level is the first of --read, MANYKV_READ and read in FILE that is set.`

// isGlobal marks the flags shared by all commands that connect to a cluster.
const isGlobal = "global"

func (t *cli) connectionFlags(of *pflag.FlagSet) {
	f, c := pflag.NewFlagSet("", pflag.ContinueOnError), &t.conn
	f.StringVar(&c.config, "config", "", "client.toml of the cluster, or the configuration `file` of a node (default MANYKV_CONFIG; see 'manykv help connection')")
	f.StringVar(&c.context, "context", "", "`name` of a cluster saved by 'manykv context add'")
	f.StringArrayVar(&c.addrs, "addr", nil, "`host:port` of nodes, separated by commas or repeated, instead of the configured ones (default MANYKV_ADDR)")
	f.StringVar(&c.ca, "ca-file", "", "CA certificate of the cluster, instead of the configured one")
	f.StringVar(&c.cert, "cert-file", "", "certificate of the client, instead of the configured one")
	f.StringVar(&c.key, "key-file", "", "private key of the client, instead of the configured one")
	f.BoolVar(&c.through, "through", false, "send calls to the nodes in --addr, which pass them on, as behind a tunnel or a load balancer")
	f.StringVar(&c.level, "read", "", "consistency `level` of reads, instead of the configured one: linearizable, "+
		"leader (the same, but served only by leaders), lease (equivalent if the nodes' clocks are accurate) "+
		"or stale (from any node, even without a majority); default MANYKV_READ")
	c.timeout = cmp.Or(c.timeout, defaultTimeout) // tests have set it
	f.Var(&parsed{kind: "duration", usual: defaultTimeout.String(), set: func(text string) error {
		c.timeoutSet = true
		return parseTo(&c.timeout, config.Duration)(text)
	}}, "timeout", "maximum time for a call, such as 500ms or 30s; if given, also wait this long for a cluster that does not respond yet")
	if of.Lookup("json") == nil {
		f.BoolVar(&t.AsJSON, "json", false, "same as -o json")
	}
	f.VisitAll(func(flag *pflag.Flag) {
		flag.Annotations = map[string][]string{isGlobal: nil}
		of.AddFlag(flag)
	})
}

// printsCommands prepares the outputs for commands that users paste, which must reach the same program and cluster.
func (t *cli) printsCommands() {
	c, flags := &t.conn, ""
	for _, f := range [][2]string{
		{"config", c.config}, {"context", c.context}, {"addr", strings.Join(c.addrs, ",")},
		{"ca-file", c.ca}, {"cert-file", c.cert}, {"key-file", c.key},
	} {
		if f[1] != "" {
			flags += " --" + f[0] + " " + terminal.ShellWord(f[1])
		}
	}
	if c.through {
		flags += " --through"
	}
	t.Out.Typed = t.Err.Typed // the output of other commands may be data
	t.Out.ClusterFlags, t.Err.ClusterFlags = flags, flags
}

// configuration is a client's configuration and its source.
type configuration struct {
	client.Config
	name string // name of the source, for messages
	file string // "": not from a file
	node bool   // it belongs to a node
}

// load returns the configuration from flags and files.
func (c *connection) load(lookupEnv func(string) (string, bool)) (*configuration, error) {
	if c.timeout <= 0 {
		return nil, exitcode.Usagef("--timeout %v, want more than 0", c.timeout)
	}
	addrs, err := c.givenAddrs(lookupEnv)
	if err != nil {
		return nil, err
	}
	cfg, err := c.read(lookupEnv, len(addrs) > 0)
	if err != nil {
		return nil, err
	}
	if cfg.Addrs, err = address.Nodes(cfg.Addrs); err != nil {
		return nil, fmt.Errorf("%s: addrs: %w", cfg.name, err)
	}
	if len(addrs) > 0 {
		cfg.Addrs = addrs
	}
	for _, f := range []struct{ flag, into *string }{{&c.ca, &cfg.CAFile}, {&c.cert, &cfg.CertFile}, {&c.key, &cfg.KeyFile}} {
		if *f.flag == "" {
			continue
		}
		if *f.into, err = config.Path(*f.flag); err != nil {
			return nil, err
		}
	}
	if err := cfg.checkNode(); err != nil {
		return nil, err
	}
	cfg.Through = cfg.Through || c.through
	cfg.Timeout = c.timeout
	level, from := c.level, "--read"
	if level == "" {
		from = "MANYKV_READ"
		level, _ = lookupEnv(from)
	}
	if level != "" {
		if cfg.Read, err = kv.ParseLevel(level); err != nil {
			return nil, exitcode.Usagef("%s: %w", from, err)
		}
	}
	return cfg, nil
}

// givenAddrs returns the addresses that override the configured ones. Those in the
// environment do not apply if a flag selects the cluster.
func (c *connection) givenAddrs(lookupEnv func(string) (string, bool)) ([]string, error) {
	texts, from := c.addrs, "--addr "
	if text, set := lookupEnv("MANYKV_ADDR"); set && len(texts) == 0 && c.config == "" && c.context == "" {
		if text == "" {
			return nil, emptyVariable("MANYKV_ADDR")
		}
		texts, from = []string{text}, "MANYKV_ADDR="
	}
	addrs, err := address.Nodes(texts)
	if err != nil {
		return nil, exitcode.Usagef("%s%w", from, err)
	}
	return addrs, nil
}

// emptyVariable is the error for a variable that should select the cluster, but is empty.
func emptyVariable(name string) error {
	return exitcode.Usagef("%s is empty; give it a value, or unset it", name)
}

// read returns the configuration that the other flags override. connectionHelp documents the order of the sources. If
// addressed is set, the addresses are already known.
func (c *connection) read(lookupEnv func(string) (string, bool), addressed bool) (*configuration, error) {
	environment, set := lookupEnv("MANYKV_CONFIG")
	switch {
	case c.config != "" && c.context != "":
		return nil, exitcode.Usagef("--config and --context cannot be combined")
	case c.config != "":
		path, err := config.Path(c.config)
		if err != nil {
			return nil, err
		}
		return readFile(path, lookupEnv)
	case c.context != "":
		return readContext(c.context, lookupEnv)
	case environment != "":
		cfg, err := readFile(environment, lookupEnv)
		if err != nil {
			return nil, fmt.Errorf("MANYKV_CONFIG: %w", err)
		}
		return cfg, nil
	case addressed && c.ca != "" && c.cert != "" && c.key != "":
		return new(configuration), nil // the search could fail, for example in another user's directory
	case set:
		return nil, emptyVariable("MANYKV_CONFIG")
	default:
		return c.search(lookupEnv, addressed)
	}
}

// search is read if the user has named no configuration.
func (c *connection) search(lookupEnv func(string) (string, bool), addressed bool) (*configuration, error) {
	file := filepath.Join(defaultDir, clientFile)
	_, node := lookupEnv("MANYKV_CERT_FILE")
	switch _, err := os.Stat(file); {
	case err == nil:
		return readFile(file, lookupEnv)
	case !errors.Is(err, fs.ErrNotExist):
		return nil, err
	case node:
		cfg, err := server.ClientOf("", lookupEnv)
		return &configuration{Config: cfg, name: "the environment, which has the settings of a node (MANYKV_CERT_FILE),", node: true}, err
	}
	known, err := loadContexts(lookupEnv)
	switch {
	case err != nil:
		return nil, err
	case known.Current != "":
		return readContext(known.Current, lookupEnv)
	case !addressed:
		return nil, exitcode.Usagef("no cluster selected: there is no %s here, and none of --config, --context, MANYKV_CONFIG and --addr was given; %s", file, c.firstStep())
	default:
		return nil, exitcode.Usagef("--addr needs --ca-file, --cert-file and --key-file, because there is no %s here that provides them", file)
	}
}

// firstStep says what to do if no cluster is selected. A packaged node's configuration is only suggested, because its
// certificate has full access.
func (c *connection) firstStep() string {
	if runtime.GOOS == "windows" {
		return "'manykv context add' saves one"
	}
	// Ordinary users may not look into the file's directory.
	if _, err := os.Stat(c.packagedFile); err == nil || errors.Is(err, fs.ErrPermission) {
		return "to reach this machine's node, run the command as root with --config " + c.packagedFile
	}
	return "'manykv up' starts a cluster"
}

// readFile reads the configuration file of a client or a node. On a node's host, or in its pod, commands can use the
// node's address and certificate.
func readFile(file string, lookupEnv func(string) (string, bool)) (*configuration, error) {
	from, err := config.Read(file)
	if err != nil {
		return nil, err
	}
	found := &configuration{name: file, file: file}
	if server.ConfiguresNode(from) {
		found.name, found.node = file+", the configuration of a node", true
		found.Config, err = server.ClientOf(file, lookupEnv)
	} else {
		found.Config, err = client.LoadConfig(file)
	}
	return found, err
}

// checkNode returns an error if a node's configuration and the flags lack settings that a client needs.
func (c *configuration) checkNode() error {
	if !c.node {
		return nil
	}
	var missing []string
	if len(c.Addrs) == 0 {
		missing = append(missing, "advertise (--addr)")
	}
	for _, f := range []struct{ path, name string }{{c.CAFile, "ca_file (--ca-file)"}, {c.CertFile, "cert_file (--cert-file)"}, {c.KeyFile, "key_file (--key-file)"}} {
		if f.path == "" {
			missing = append(missing, f.name)
		}
	}
	if len(missing) == 0 {
		return nil
	}
	return exitcode.Usagef("%s lacks %s", c.name, strings.Join(missing, ", "))
}

// starter returns the command that starts the selected cluster, if 'up' created it on this machine; otherwise "".
func (c *connection) starter(lookupEnv func(string) (string, bool)) string {
	cfg, err := c.read(lookupEnv, false)
	addrs, _ := c.givenAddrs(lookupEnv) // errors were already reported
	if err != nil || cfg.file == "" || len(addrs) > 0 {
		return ""
	}
	dir := filepath.Dir(cfg.file)
	if _, err := os.Stat(filepath.Join(dir, local.PlanFile)); err != nil {
		return ""
	}
	if dir == defaultDir {
		return "manykv up"
	}
	return "manykv up --dir " + dir
}
