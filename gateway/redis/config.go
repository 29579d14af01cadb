package redis

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/manykv/manykv/coordinator/calllog"
	"github.com/manykv/manykv/gateway/guard"
	"github.com/manykv/manykv/internal/host/openfiles"
	"github.com/manykv/manykv/internal/memory"
	"github.com/manykv/manykv/internal/redisname"
	"github.com/manykv/manykv/kv"
)

// Config configures a server. The zero value of a field means its documented default.
type Config struct {
	// Store holds the pairs. Required.
	Store Store
	// TLS makes the server require TLS; nil: no TLS.
	TLS *tls.Config
	// Databases maps each database number that SELECT accepts to a bucket. The first write creates the bucket.
	// Databases 0 to 15 without an entry use the buckets "redis" and "redis-1" to "redis-15", unless another database
	// has that bucket.
	Databases map[int]string
	assigned  map[int]bool     // databases whose bucket is a default
	numbers   map[string][]int // databases by bucket
	sorted    []int            // all database numbers
	// Batches lets commands and transactions on a spread bucket span slots, although they are then not atomic.
	Batches bool
	// TagOrder keeps the order of a connection's writes to a spread bucket only within each tag, which saves rounds.
	TagOrder bool
	// Intake makes requests wait, or refuses them, while the node is overloaded; nil: all begin at once.
	Intake guard.Intake
	// CountRefusal is called for each command or transaction that is refused because of its slots; may be nil.
	CountRefusal func()
	// Calls logs slow and refused calls; may be nil.
	Calls *calllog.Log
	// CountKey is called for each key that a client has read or written; may be nil.
	CountKey func(user, bucket, key string, write bool, valueBytes int)
	// Audit is called for each FLUSHDB and FLUSHALL, and for each bucket that a write creates; may be nil.
	Audit func(a kv.Action, err error)
	// Disconnects reports whether a client loses its connection instead of getting the error of a write with an
	// unknown outcome. It is for injected faults; nil: no client does.
	Disconnects func(err error) bool
	// Authenticate returns the access of the user with a name and a secret, or kv.ErrAccessDenied if either is wrong.
	// nil: there are no users, and every client has full access.
	Authenticate func(ctx context.Context, user, secret string) (Access, error)
	// Anonymous is the access of unauthenticated clients: everything while there are no users, nothing afterwards.
	// nil: nothing if Authenticate is set.
	Anonymous Access
	// Clients is the maximum number of connections; default 10,000. The limit of open files may lower it.
	Clients int
	// CommandBytes limits the memory for large commands that are being received, of all clients together. Commands
	// beyond it wait, and are refused after Timeout. 0: 128 MiB.
	CommandBytes int64
	// LoneCommandBytes, if it is larger, is the limit while one client at a time needs more.
	LoneCommandBytes int64
	// Answers limits the memory for large values that are being sent to clients. Its MaxBytes must allow for at least one
	// reply of the largest size in Limits. Reads wait for memory, and fail after Timeout. Gateways can share the
	// budget. nil: as much as CommandBytes.
	Answers *memory.Budget
	// TrackedBytes limits the memory for tracking the keys that clients have cached. Clients are told to drop keys
	// beyond it. 0: 64 MiB, enough for about 400,000 keys.
	TrackedBytes int64
	// Timeout limits each command; default 10 s, enough for an election and the retries after it.
	Timeout     time.Duration
	scriptTime  time.Duration // limits each run of a script, longer in tests; 0: the default of lua.Limits
	stallTime   time.Duration // shorter in tests; 0: the constant
	unreadyTime time.Duration // shorter in tests; 0: the constant
	quietTime   time.Duration // longer in tests; 0: the constant
	// Limits are the maximum sizes of keys, values and batches; see kv.Limits for the defaults.
	Limits kv.Limits
	// Peers are the other nodes; nil: there are none.
	Peers Peers
	// Starting reports whether the node does not know its users yet. New connections wait for it, up to Timeout.
	// nil: it knows them.
	Starting func() bool
	// Ready returns an error unless the node can serve clients. A Sentinel names itself only then. nil: it always can.
	Ready func(ctx context.Context) error
	// Excluded reports whether the node is slow or drained. A Sentinel then leaves its clients to Others.
	// nil: it never is.
	Excluded func() bool
	// Others returns the addresses of the other healthy nodes, for Sentinel clients; nil: there are none.
	Others func(ctx context.Context) []string
	// Advertise is the host:port that Sentinel clients are sent to; default: the one that the client has connected to.
	Advertise string
	// MasterName is the name that Sentinel clients ask for; default "mymaster".
	MasterName string
	// Version is the version of manykv in INFO.
	Version string
	// Logger receives the server's messages; nil: nothing is logged.
	Logger *slog.Logger
}

// Access is what a client may do. It is checked before each command, because it may change at any time.
type Access interface {
	// May reports whether the client has a role for a bucket, or for all buckets if given kv.AllBuckets.
	May(role kv.Role, bucket string) bool
	// Allows returns an error unless the client may read, or write, pairs of a bucket, or kv.ErrUnavailable if that is
	// not known yet.
	Allows(bucket string, write bool) error
}

const (
	// defaultDatabases is the number of databases without any setting, as in Redis.
	defaultDatabases = redisname.Databases
	// MaxDatabase is the largest database number.
	MaxDatabase = 1 << 14
)

// DefaultBucket returns the default bucket of a database.
func DefaultBucket(db int) string { return redisname.Bucket(db) }

// DefaultDatabase returns the database that has a bucket by default, or -1.
func DefaultDatabase(bucket string) int { return redisname.Database(bucket) }

func (c Config) withDefaults() (Config, error) {
	c.Clients = min(cmp.Or(c.Clients, 10_000), openfiles.Current().Clients)
	c.CommandBytes = cmp.Or(c.CommandBytes, 128<<20)
	c.TrackedBytes = cmp.Or(c.TrackedBytes, 64<<20)
	c.Timeout = cmp.Or(c.Timeout, 10*time.Second)
	c.MasterName = cmp.Or(c.MasterName, "mymaster")
	c.unreadyTime = cmp.Or(c.unreadyTime, unreadyTime)
	c.quietTime = cmp.Or(c.quietTime, quietTime)
	c.stallTime = cmp.Or(c.stallTime, stallTime)
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	c.Limits = c.Limits.WithDefaults()
	if err := c.Limits.Validate(); err != nil {
		return c, err
	}
	for db, name := range c.Databases {
		if db < 0 || db > MaxDatabase {
			return c, fmt.Errorf("database %d: 0 to %d are allowed", db, MaxDatabase)
		}
		if err := kv.CheckBucketName(name); err != nil {
			return c, fmt.Errorf("database %d: %w", db, err)
		}
	}
	c.assignBuckets()
	for name, all := range c.numbers {
		if len(all) > 1 { // allowed, because some programs may need it
			c.Logger.Warn("Redis databases share a bucket, so they refuse FLUSHDB", "setting", "redis_databases", "bucket", name, "databases", all)
		}
	}
	if c.Databases[0] == "" {
		return c, fmt.Errorf("database 0 has no bucket: %q is another database's, and every client begins in 0", DefaultBucket(0))
	}
	return c, nil
}

// assignBuckets assigns the default bucket to each default database without an entry, unless another database has it.
func (c *Config) assignBuckets() {
	chosen := c.Databases
	c.Databases = maps.Clone(chosen)
	c.assigned = make(map[int]bool)
	c.numbers = make(map[string][]int)
	for _, db := range slices.Sorted(maps.Keys(chosen)) {
		c.numbers[chosen[db]] = append(c.numbers[chosen[db]], db)
	}
	if c.Databases == nil {
		c.Databases = make(map[int]string)
	}
	for db := range defaultDatabases {
		if name := DefaultBucket(db); chosen[db] == "" && c.numbers[name] == nil {
			c.Databases[db] = name
			c.assigned[db] = true
			c.numbers[name] = []int{db}
		}
	}
	c.sorted = slices.Sorted(maps.Keys(c.Databases))
}
