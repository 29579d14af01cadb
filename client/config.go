package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"time"

	"github.com/pelletier/go-toml/v2"
	"go.opentelemetry.io/otel/trace"

	"github.com/manykv/manykv/internal/config"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/transport"
)

// Config holds the options of a Client. Zero values select the documented
// defaults.
type Config struct {
	// Addrs are the addresses, as "host:port", of one or more nodes; the client discovers the
	// others. The port may be omitted after an IP address (default 7400); an IPv6 address with a
	// port needs brackets. Required.
	//
	// While the name server is slow or fails, the client connects to the addresses that it last resolved.
	Addrs []string `toml:"addrs"`
	// CAFile, CertFile and KeyFile are PEM files with the cluster's CA, the client's certificate
	// and its key. Required unless Certificates is set. Changed files are used for new connections
	// within a minute.
	CAFile   string `toml:"ca_file"`
	CertFile string `toml:"cert_file"`
	KeyFile  string `toml:"key_file"`
	// Through sends every batch to one node of Addrs, which splits it, for clients that cannot
	// reach every node. By default, the client splits batches itself and sends the parts to nodes
	// that have their shards.
	//
	// That node also relays calls about status, nodes, shards and users. Without Through, it does so
	// only if the client cannot reach the node that they need.
	Through bool `toml:"through"`
	// Carrier is the transport protocol: "auto" (default) uses TCP, or QUIC where TCP is blocked;
	// "tcp" and "quic" use only that protocol.
	Carrier string `toml:"carrier,omitempty"`
	// Read is the consistency level of reads: kv.Linearizable (default), kv.Leader, kv.Lease or
	// kv.Stale. Bucket.Reading selects another level for some calls.
	Read kv.Level `toml:"read,omitempty"`
	// Zone is the zone in which the client runs, as in the nodes' setting. Reads prefer the nodes there, so that values
	// don't cross zones. The default is the environment variable MANYKV_ZONE.
	Zone string `toml:"zone,omitempty"`
	// Timeout bounds calls whose context has no deadline; default 10 s.
	Timeout time.Duration `toml:"-"`
	// Limits apply to each call; see kv.Limits for the defaults.
	Limits kv.Limits `toml:"-"`
	// Tracer starts an OpenTelemetry span for each call and for each of its requests, which the
	// nodes continue. Spans name their bucket in the attribute manykv.bucket. By default there are none.
	Tracer trace.Tracer `toml:"-"`
	// OnCall is called after each read or write of keys, and each Retry, so that a program can keep its own metrics.
	// Bulk calls, listings and Writers report each of their batches. It runs before the call returns, possibly in many
	// goroutines at once, so it should be quick. ctx is that of the call.
	OnCall func(ctx context.Context, call CallInfo) `toml:"-"`
	// Logger receives a warning when a node becomes unreachable, before certificates expire, if no node is in Zone, and when
	// EnsureBucket finds a bucket without the HashTags that it asks for. By default nothing is logged.
	Logger *slog.Logger `toml:"-"`
	// Certificates returns the cluster's CA, the client's certificate and its key as PEM, in place of
	// CAFile, CertFile and KeyFile. The client calls it in Open, and then from other goroutines at
	// least once a minute, so it should return quickly. Changed results are used for new connections.
	// After an error or an invalid result, the previous ones stay in use.
	Certificates func() (ca, cert, key []byte, err error) `toml:"-"`
	// Dial opens all of the client's connections, for example through a proxy; the client adds TLS.
	// The network is "tcp", so Carrier must not be "quic". The address is one of Addrs or one that a
	// node advertises, with its host name unresolved.
	//
	// Like net.Dialer.DialContext, it must be safe for concurrent use and return when ctx ends. The
	// connection must outlive ctx and support deadlines.
	Dial func(ctx context.Context, network, address string) (net.Conn, error) `toml:"-"`
}

// defaultTimeout leaves time for a failover (up to 3 s on fast disks) and the retries after it.
const defaultTimeout = 10 * time.Second

// defaultFile is where `manykv up` writes the configuration.
var defaultFile = filepath.Join(".manykv", "client.toml")

// LoadConfig reads a client.toml, which `manykv up` and `manykv cert client` write. If path is "",
// it reads the file that the environment variable MANYKV_CONFIG names or, if that is not set,
// .manykv/client.toml in the current directory. An empty variable is an error, because that
// file may belong to another cluster.
//
// Relative file names in the file are relative to its directory, and ~/ is the home directory.
// Errors name the line and what is allowed there.
func LoadConfig(path string) (Config, error) {
	if path != "" {
		return loadFile(path)
	}
	path, set := os.LookupEnv("MANYKV_CONFIG")
	if set && path == "" {
		return Config{}, errors.New("MANYKV_CONFIG is empty; give it a value, or unset it")
	}
	if !set {
		cfg, err := loadFile(defaultFile)
		if errors.Is(err, fs.ErrNotExist) {
			err = fmt.Errorf("%w; run `manykv up` in this directory, or name a client.toml in MANYKV_CONFIG", err)
		}
		return cfg, err
	}
	cfg, err := loadFile(path)
	if err != nil {
		err = fmt.Errorf("MANYKV_CONFIG: %w", err)
	}
	return cfg, err
}

func loadFile(path string) (Config, error) {
	file, err := config.Read(path)
	if err != nil {
		return Config{}, err
	}
	var cfg Config
	if err := file.Into(&cfg); err != nil {
		return Config{}, err
	}
	return cfg, nil
}

// Save writes a client.toml for LoadConfig, with the fields that have a toml tag. It makes file
// names relative to the file's directory, so that the directory can be moved.
func (c Config) Save(path string) error {
	folder, err := filepath.Abs(filepath.Dir(path))
	if err != nil {
		return err
	}
	for _, file := range []*string{&c.CAFile, &c.CertFile, &c.KeyFile} {
		if *file == "" {
			continue
		}
		at, err := filepath.Abs(*file)
		if err != nil {
			return err
		}
		if *file, err = filepath.Rel(folder, at); err != nil {
			return err
		}
	}
	b, err := toml.Marshal(c)
	if err != nil {
		return err
	}
	return os.WriteFile(path, b, 0o644)
}

// withDefaults applies the defaults and validates the configuration.
func (c Config) withDefaults() (Config, error) {
	if len(c.Addrs) == 0 {
		return c, fmt.Errorf("%w configuration: no addresses; want host:port of at least one node", kv.ErrInvalid)
	}
	addrs := make([]string, len(c.Addrs))
	for i, addr := range c.Addrs {
		var err error
		if addrs[i], err = transport.HostPort(addr); err != nil {
			return c, fmt.Errorf("%w configuration: address %w", kv.ErrInvalid, err)
		}
	}
	c.Addrs = addrs
	for _, f := range []struct{ name, file string }{{"CA", c.CAFile}, {"certificate", c.CertFile}, {"key", c.KeyFile}} {
		switch {
		case f.file == "" && c.Certificates == nil:
			return c, fmt.Errorf("%w configuration: no %s file; `manykv cert client` creates one", kv.ErrInvalid, f.name)
		case f.file != "" && c.Certificates != nil:
			return c, fmt.Errorf("%w configuration: both Certificates and a %s file, want only one", kv.ErrInvalid, f.name)
		}
	}
	c.Timeout = cmp.Or(c.Timeout, defaultTimeout)
	if c.Timeout < 0 {
		return c, fmt.Errorf("%w configuration: timeout %v, want more than 0", kv.ErrInvalid, c.Timeout)
	}
	if c.Read > kv.Leader {
		return c, fmt.Errorf("%w configuration: %s of reads, want kv.Linearizable, kv.Leader, kv.Lease or kv.Stale",
			kv.ErrInvalid, c.Read)
	}
	if c.Tracer != nil {
		c.Tracer = bucketTracer{c.Tracer}
	}
	c.Limits = c.Limits.WithDefaults()
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	return c, c.Limits.Validate()
}
