package oldbackup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/bucketid"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// Config is what a Guard needs from its node.
type Config struct {
	// Buckets and OpenBucket read the catalogue linearizably.
	Buckets    func(ctx context.Context) ([]wire.StoredBucket, error)
	OpenBucket func(ctx context.Context, name string) (handle uint64, err error)
	Peers      peers
	// Alive reports whether another node seems reachable.
	Alive func(sharding.NodeID) bool
}

// peers are the other nodes. Calls to this node take the same path.
type peers interface {
	Known() []sharding.NodeID
	Call(ctx context.Context, node sharding.NodeID, method byte, request []byte) ([]byte, error)
}

// Guard checks the backups of older programs. It is safe for concurrent use.
type Guard struct {
	cfg Config

	mu       sync.Mutex // guards the fields below, and those of the records
	records  []*record  // the most recently used one is last
	followed time.Time  // the time of the last request of a continuous backup
}

// New returns a Guard.
func New(cfg Config) *Guard { return &Guard{cfg: cfg} }

// Caller is the connection of an older program.
type Caller struct {
	User   string
	Closed <-chan struct{} // closed when the connection ends; it also identifies the connection
}

// Serve checks a backup request of an older program, and has serve answer it.
func (g *Guard) Serve(ctx context.Context, from Caller, request []byte, serve func() ([]byte, error)) ([]byte, error) {
	q, err := wire.DecodeBackupRequest(request)
	if err != nil {
		return nil, err
	}
	if !g.note(from, q) {
		return serve()
	}
	if q.Op == wire.BackupBegin {
		if err := g.noteScan(ctx, from, q.Shard); err != nil {
			return refuse(err), nil
		}
	}
	answer, err := serve()
	if err != nil || q.Op != wire.BackupCatalogue {
		return answer, err
	}
	a, err := wire.DecodeBackupAnswer(answer)
	if err != nil || a.Status != wire.StatusServed {
		return answer, err
	}
	if err := g.check(ctx, from.User, idsByName(a.Buckets)); err != nil {
		return refuse(err), nil
	}
	return answer, nil
}

func refuse(why error) []byte {
	a := wire.BackupAnswer{Verdict: wire.Verdict{Status: wire.StatusRefused, Code: peer.ReadCode(why), Detail: why.Error()}}
	return a.Append(nil)
}

func idsByName(buckets []wire.StoredBucket) map[string]uint64 {
	ids := make(map[string]uint64, len(buckets))
	for _, b := range buckets {
		ids[b.Name] = b.ID
	}
	return ids
}

// check returns an error if a user's backup has scanned a shard before a bucket of the final catalogue took its name.
func (g *Guard) check(ctx context.Context, user string, buckets map[string]uint64) error {
	reports, err := g.collect(ctx, reportRequest{User: user, Buckets: buckets})
	if err != nil || !slices.ContainsFunc(reports, func(r report) bool { return r.Open }) { // a restore reads the catalogue too
		return err
	}
	renamed, err := g.renamedAmong(ctx, reports, buckets)
	if err != nil {
		return err
	}
	isRenamed := func(name string) bool { return renamed[name] }
	// A closed connection is from an earlier backup that was killed, or from this one before a network fault. Only in the
	// first case have all its shards been scanned again.
	rescanned := make(map[sharding.Shard]bool)
	for _, r := range reports {
		if !slices.ContainsFunc(r.Changed, isRenamed) {
			for _, s := range r.Shards {
				rescanned[s] = true
			}
		}
	}
	for _, r := range reports {
		i := slices.IndexFunc(r.Changed, isRenamed)
		if i >= 0 && (r.Open || slices.ContainsFunc(r.Shards, func(s sharding.Shard) bool { return !rescanned[s] })) {
			return fmt.Errorf("%w: bucket %q was replaced or renamed during the backup, so this version of manykv may have missed "+
				"some of its pairs: repeat the backup, or update the program that makes it", kv.ErrInvalid, r.Changed[i])
		}
	}
	return nil
}

// collectTimeout is how long nodes may take to report. It leaves most of the 10 s that a backup waits for an answer.
const collectTimeout = 3 * time.Second

// collect returns the reports of all nodes that answer. A backup must succeed while some are down or older.
func (g *Guard) collect(ctx context.Context, q reportRequest) ([]report, error) {
	request, err := json.Marshal(q)
	if err != nil {
		return nil, err
	}
	ctx, done := peer.WithReplyMargin(ctx)
	defer done()
	ctx, cancel := context.WithTimeout(ctx, collectTimeout)
	defer cancel()
	nodes := g.cfg.Peers.Known()
	reports, errs := make([][]report, len(nodes)), make([]error, len(nodes))
	wait.Each(slices.All(nodes), func(i int, node sharding.NodeID) {
		if answer, err := g.cfg.Peers.Call(ctx, node, peer.MethodOldBackups, request); err == nil {
			errs[i] = json.Unmarshal(answer, &reports[i])
		}
	})
	return slices.Concat(reports...), errors.Join(errs...)
}

// renamedAmong reports for each changed bucket whether it had another name before. One that was only created promises
// no whole contents.
func (g *Guard) renamedAmong(ctx context.Context, reports []report, buckets map[string]uint64) (map[string]bool, error) {
	renamed := make(map[string]bool)
	for _, r := range reports {
		for _, name := range r.Changed {
			if _, known := renamed[name]; known {
				continue
			}
			switch handle, err := g.cfg.OpenBucket(ctx, name); {
			case err != nil && !errors.Is(err, kv.ErrNoSuchStore):
				return nil, err
			case bucketid.Of(handle) != buckets[name]: // the caller asks for the catalogue again
				return nil, fmt.Errorf("%w: bucket %q has just changed", kv.ErrUnavailable, name)
			default:
				renamed[name] = bucketid.Generation(handle) > bucketid.FirstGeneration
			}
		}
	}
	return renamed, nil
}
