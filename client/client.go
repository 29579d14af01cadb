package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/coordinator/watch"
	"github.com/manykv/manykv/internal/resend"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
	"github.com/manykv/manykv/transport"
	"github.com/manykv/manykv/transport/certs"
)

// catalogue has the operations on buckets, and reads has those on keys. The client's own
// coordinator serves both or, with Config.Through, that of a node.
type catalogue interface {
	OpenBucket(ctx context.Context, name string) (uint64, error)
	FindBucket(ctx context.Context, name string) (uint64, error)
	CreateBucketWith(ctx context.Context, name string, o kv.BucketOptions) error
	SetOrdered(ctx context.Context, name string, ordered bool) error
	BucketInfo(ctx context.Context, name string) (kv.BucketInfo, error)
	DeleteBucket(ctx context.Context, name string) error
	ListBuckets(ctx context.Context) ([]string, error)
	BucketSizes(ctx context.Context) ([]kv.BucketSize, error)
	BucketSize(ctx context.Context, name string) (kv.BucketSize, error)
	SetQuota(ctx context.Context, name string, bytes int64) error
	Watch(ctx context.Context, o watch.Options) (*watch.Watcher, error)
}

type reads interface {
	GetMany(ctx context.Context, bucket uint64, keys []string) ([]*kv.Pair, error)
	GetVersion(ctx context.Context, bucket uint64, key string) (value []byte, version uint64, found bool, err error)
	Exists(ctx context.Context, bucket uint64, keys []string) ([]bool, error)
	Items(ctx context.Context, bucket uint64, keys []string) ([]*kv.Item, error)
	List(ctx context.Context, bucket, cursor uint64) (keys []string, next uint64, err error)
	ListFiltered(ctx context.Context, bucket, cursor uint64, f coordinator.Filter) (coordinator.Page, error)
}

// Client is a connection to one cluster. Open one per process and share it.
type Client struct {
	cfg     Config
	trans   *transport.Transport
	coord   *coordinator.Coordinator // with Through, used only for the map
	store   catalogue
	write   *coordinator.Sessions
	reading func(level kv.Level, aged func(age time.Duration)) reads

	watches    *semaphore.Weighted // one unit for each watch in progress
	watchReads watchReads

	lastAnswered atomic.Uint32 // with Through: index in Addrs of the node that answered last; initially, of one that had a map
	moving       atomic.Bool   // with Through: set during a search for a healthy node, and the pause after it
	reportsTo    atomic.Uint32 // without Through: index of the node of the meta group that gets reports for the audit trail
	reachability reachability
	format       knownFormat
	closed       atomic.Bool

	updates sync.Map // by keyID, a channel that is closed when the key's update ends
}

// connectWait is how long a request waits for the first connection to a node before it tries
// another one. Nearby nodes connect faster. Distant ones keep connecting meanwhile, and are ready
// when they are tried again.
const connectWait = 250 * time.Millisecond

// ErrNoAnswer is returned by Open if no node answered. errors.Is also matches kv.ErrUnavailable.
var ErrNoAnswer = errors.New("no node answers")

// Open connects to a cluster. It tries all addresses until a node of a formed cluster answers, or
// until ctx or Config.Timeout ends. If a node rejects the certificate, it returns kv.ErrAccessDenied
// unless another node accepts it within ten seconds.
func Open(ctx context.Context, cfg Config) (*Client, error) {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return nil, err
	}
	c := &Client{cfg: cfg, reachability: reachability{log: cfg.Logger}}
	c.trans, err = transport.Open(transport.Config{
		CAFile: cfg.CAFile, CertFile: cfg.CertFile, KeyFile: cfg.KeyFile, Certificates: cfg.Certificates, Dial: cfg.Dial,
		Resolve: c.resolve, ConnectWait: connectWait, Carrier: transport.Carrier(cfg.Carrier),
		Lost: func(string) { c.coord.RefreshSoon() }, Logger: cfg.Logger,
	})
	switch {
	case errors.Is(err, certs.ErrExpired):
		return nil, fmt.Errorf("open client: %w: %w; `manykv cert renew` makes them", kv.ErrAccessDenied, err)
	case err != nil:
		return nil, fmt.Errorf("open client: %w", err)
	}
	c.coord, err = coordinator.New(coordinator.Config{
		Call: c.call, FetchMap: c.refreshMap, Nearby: true, Zone: cmp.Or(cfg.Zone, os.Getenv("MANYKV_ZONE")), Limits: cfg.Limits, Tracer: cfg.Tracer,
		AskHealth: c.askHealth,
	})
	if err != nil {
		return nil, errors.Join(err, c.trans.Close())
	}
	c.store, c.write = c.coord, c.coord.NewSessions()
	c.reading = func(level kv.Level, aged func(time.Duration)) reads { return c.coord.Reading(level, aged) }
	if cfg.Through {
		through := c.coord.Through(c.callThrough)
		c.store, c.write = through, through.NewSessions()
		c.reading = func(level kv.Level, aged func(time.Duration)) reads { return through.Reading(level, aged) }
	}
	c.watches = semaphore.NewWeighted(maxWatches)
	c.watchReads = watchReads{c.reading(kv.Linearizable, nil), semaphore.NewWeighted(maxWatchReads)}
	ctx, cancel := c.deadline(ctx)
	defer cancel()
	if err := c.firstMap(ctx); err != nil {
		return nil, errors.Join(fmt.Errorf("open client: %w", err), c.trans.Close())
	}
	if !cfg.Through {
		c.coord.FetchZones(ctx)
	}
	return c, nil
}

// ErrClosed is returned by calls after Close, and by calls that Close interrupts. errors.Is also
// matches kv.ErrUnavailable or, if a write was interrupted, kv.ErrUnknown.
var ErrClosed = transport.ErrClosed

// Close closes all connections. Calls in progress fail with ErrClosed.
func (c *Client) Close() error {
	c.closed.Store(true)
	return c.trans.Close()
}

// checkOpen returns an error after Close. It is for calls that may return without using the transport,
// which would reject them.
func (c *Client) checkOpen() error {
	if c.closed.Load() {
		return closedError("client")
	}
	return nil
}

// closedError is the error of calls after Close; its text says what was closed.
type closedError string

func (what closedError) Error() string { return string(what) + " is closed" }
func (closedError) Unwrap() []error    { return []error{kv.ErrUnavailable, ErrClosed} }

// RenewCertificates loads changed certificates from their files or Config.Certificates immediately,
// instead of within a minute, and uses them for new connections. If they are invalid, it returns an
// error and keeps the previous ones.
func (c *Client) RenewCertificates() error { return c.trans.Renew() }

// Certificate returns the validity of the client's certificate and of the CA that signed it.
// Config.Logger gets a warning before they expire.
func (c *Client) Certificate() (own, ca transport.Validity) { return c.trans.Certificate() }

// CreateBucket creates a bucket. It returns kv.ErrExists if the name is taken.
func (c *Client) CreateBucket(ctx context.Context, name string) error {
	return c.CreateBucketWith(ctx, name, kv.BucketOptions{})
}

// CreateBucketWith is CreateBucket with options.
func (c *Client) CreateBucketWith(ctx context.Context, name string, o kv.BucketOptions) error {
	ctx, cancel := c.deadline(ctx)
	defer cancel()
	return c.store.CreateBucketWith(ctx, name, o)
}

// DeleteBucket deletes a bucket with all its keys. It returns kv.ErrNoSuchStore if the bucket does
// not exist, and kv.ErrUnknown if it may or may not have been deleted.
//
// Keys are dropped shard by shard: callers that have the bucket open may still read some keys for a
// moment, then their calls fail with kv.ErrNoSuchStore. The name can be reused immediately, and the
// deletion never affects the new bucket.
func (c *Client) DeleteBucket(ctx context.Context, name string) error {
	ctx, cancel := c.deadline(ctx)
	defer cancel()
	return c.store.DeleteBucket(ctx, name)
}

// ListBuckets returns the names of all buckets, sorted.
func (c *Client) ListBuckets(ctx context.Context) ([]string, error) {
	ctx, cancel := c.deadline(ctx)
	defer cancel()
	return c.store.ListBuckets(ctx)
}

// Bucket opens a bucket. It returns kv.ErrNoSuchStore if the bucket does not exist.
func (c *Client) Bucket(ctx context.Context, name string) (*Bucket, error) {
	ctx, cancel := c.deadline(ctx)
	defer cancel()
	id, err := c.openBucket(ctx, name)
	switch {
	case errors.Is(err, kv.ErrNoSuchStore):
		return nil, err // the error names the bucket
	case err != nil:
		return nil, fmt.Errorf("bucket %q: %w", name, err)
	}
	return (&Bucket{c: c, name: name, id: id}).Reading(c.cfg.Read), nil
}

// EnsureBucket opens a bucket, and creates it with the given options if it is missing. An existing
// bucket keeps its own options, and opening it needs no right to create buckets. Any number of
// processes may call EnsureBucket at once, and it is safe to repeat after any error.
//
// HashTags cannot be added later. If o asks for it and the bucket lacks it, Config.Logger gets a warning,
// and Bucket.Change refuses keys in different slots. To fail at once instead, check Client.BucketInfo.
func (c *Client) EnsureBucket(ctx context.Context, name string, o kv.BucketOptions) (*Bucket, error) {
	ctx, cancel := c.deadline(ctx)
	defer cancel()
	b, err := c.Bucket(ctx, name)
	if errors.Is(err, kv.ErrNoSuchStore) {
		if err := c.CreateBucketWith(ctx, name, o); err != nil && !errors.Is(err, kv.ErrExists) {
			return nil, err
		}
		b, err = c.Bucket(ctx, name)
	}
	if err == nil && o.HashTags && b.id&sharding.HashTags == 0 {
		c.cfg.Logger.Warn("the bucket exists without the option HashTags, so its keys cannot be changed together",
			"bucket", name, "do", "create another bucket with HashTags, and copy the keys")
	}
	return b, err
}

// majorityWait is how long a client with stale reads waits for a majority to look up a bucket.
// After that, any node may answer from its own state.
const majorityWait = time.Second

func (c *Client) openBucket(ctx context.Context, name string) (uint64, error) {
	if c.cfg.Read != kv.Stale {
		return c.store.OpenBucket(ctx, name)
	}
	confirmed, cancel := context.WithTimeout(ctx, majorityWait)
	defer cancel()
	id, err := c.store.OpenBucket(confirmed, name)
	if errors.Is(err, kv.ErrUnavailable) && ctx.Err() == nil {
		id, err = c.store.FindBucket(ctx, name)
	}
	return id, err
}

// Retry finishes a failed write. It sends the keys of unknown outcome again, as part of the same
// write, so nothing is applied twice. Keys reported as not applied are not sent again. failed is,
// or wraps, the error of a write of this client or of an earlier Retry. If a shard has no room, Retry
// cancels the keys that it has not applied. The write's context may have ended, so pass another one, and
// back off between calls.
//
// If the error is nil, every key has been applied, and value is the sum of an Increment or the new
// version of a CompareAndSwap or Update. Otherwise the error is a *kv.BatchError with the outcomes known now.
//
// A client keeps writes of unknown outcome for 5 minutes after they began: the newest 256, up to 64
// MiB. If a write cannot be sent again, its outcomes stay as reported, so the error still matches
// kv.ErrUnknown. It then also matches kv.ErrInvalid or ErrClosed, and its Call is 0: stop retrying.
// If you pass that error to Retry anyway, the result has the same outcomes but does not match
// kv.ErrUnknown, so that a loop ends.
func (c *Client) Retry(ctx context.Context, failed error) (value int64, err error) {
	if err := resend.RefusedAgain(failed); err != nil {
		return 0, err
	}
	if err := c.checkOpen(); err != nil {
		return 0, resend.Refused(failed, err)
	}
	ctx, cancel := c.deadline(ctx)
	defer cancel()
	value, err = c.write.Retry(ctx, failed)
	if first, ok := errors.AsType[*kv.BatchError](failed); ok {
		err = withOp(err, first.Op)
	}
	if swap, ok := errors.AsType[sumError](failed); ok {
		return swapResult(swap.sum, err)
	}
	return value, err
}

// deadline adds Config.Timeout to a context without a deadline.
func (c *Client) deadline(ctx context.Context) (context.Context, context.CancelFunc) {
	if _, ok := ctx.Deadline(); ok {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, c.cfg.Timeout)
}

// resolve returns a node's address according to the current map.
func (c *Client) resolve(node string) (string, bool) {
	m := c.coord.Map()
	if m == nil {
		return "", false
	}
	n, ok := m.Node(sharding.NodeID(node))
	return n.Addr, ok
}

func (c *Client) call(ctx context.Context, node sharding.NodeID, method byte, request []byte) ([]byte, error) {
	answer, err := c.trans.Call(ctx, string(node), method, request)
	c.reachability.note(ctx, string(node), err)
	return answer, err
}

// retryPause separates attempts while no node is reachable or has a map. It is short compared with
// the restart of a node or the formation of a cluster.
const retryPause = 100 * time.Millisecond

// callThrough tries the nodes of Addrs in turn, starting with the one that answered
// last, until one accepts the request or ctx ends.
func (c *Client) callThrough(ctx context.Context, method byte, request []byte) ([]byte, error) {
	for {
		answer, err := c.callAny(ctx, method, request)
		if !wasNotSent(err) || !wait.For(ctx, wait.Jitter(retryPause)) {
			return answer, err
		}
	}
}

// wasNotSent reports whether a request was not sent and may be tried again.
func wasNotSent(err error) bool {
	return errors.Is(err, transport.ErrNotSent) && !errors.Is(err, transport.ErrIdentity) && !errors.Is(err, transport.ErrClosed)
}

// callAny tries each node of Addrs once, until one accepts the request.
func (c *Client) callAny(ctx context.Context, method byte, request []byte) (answer []byte, err error) {
	nodes := uint32(len(c.cfg.Addrs))
	first := c.lastAnswered.Load()
	for i := range nodes {
		at := (first + i) % nodes
		var from certs.Identity
		answer, from, err = c.trans.CallAddr(ctx, c.cfg.Addrs[at], method, request)
		c.reachability.note(ctx, c.cfg.Addrs[at], err)
		if errors.Is(err, transport.ErrNotSent) {
			continue
		}
		if errors.Is(err, transport.ErrLost) {
			at = (at + 1) % nodes // this node may hang: start the next call with another one
		}
		c.lastAnswered.CompareAndSwap(first, at)
		if err == nil {
			c.leaveIfExcluded(at, from.Name)
		}
		return answer, err
	}
	return nil, err
}
