package oldbackup

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"time"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/sharding"
)

const (
	// maxRecords limits the connections that a node remembers. Each may hold the names of all buckets.
	maxRecords = 32
	// maxRecordAge is how long the record of a closed connection waits for the end of its backup.
	maxRecordAge = 24 * time.Hour
)

// record describes the backup requests of one connection.
type record struct {
	Caller
	used       time.Time               // the time of the last request
	before     map[string]uint64       // the buckets' IDs before the first scan; nil until then
	shards     map[sharding.Shard]bool // the shards whose scans were requested
	continuous bool                    // the caller is a continuous backup
	reported   bool                    // the backup has asked for its final catalogue
}

func (r *record) isOpen() bool {
	select {
	case <-r.Closed:
		return false
	default:
		return true
	}
}

func (r *record) isObsolete() bool {
	return !r.isOpen() && (r.continuous || r.reported || time.Since(r.used) > maxRecordAge)
}

// recordOf finds or adds the record of a connection. The caller holds mu.
func (g *Guard) recordOf(from Caller) *record {
	r := &record{Caller: from, shards: make(map[sharding.Shard]bool)}
	if i := slices.IndexFunc(g.records, func(r *record) bool { return r.Caller == from }); i >= 0 {
		r = g.records[i]
	}
	r.used = time.Now()
	g.records = slices.DeleteFunc(g.records, func(other *record) bool { return other == r || other.isObsolete() })
	if len(g.records) == maxRecords {
		g.records = slices.Delete(g.records, 0, 1)
	}
	g.records = append(g.records, r)
	return r
}

// note records a request, and reports whether it may belong to a single backup.
func (g *Guard) note(from Caller, q *wire.BackupRequest) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	switch {
	case q.Op == wire.BackupBegin, q.Op == wire.BackupRead:
		return !g.recordOf(from).continuous
	case q.Op == wire.BackupKeep, q.Op == wire.BackupChanges, q.Op == wire.BackupUndo,
		q.Op == wire.BackupCatalogue && (q.From != "" || q.Scan&wire.BeginsFollowing != 0):
		g.recordOf(from).continuous = true
		g.followed = time.Now()
	}
	return !slices.ContainsFunc(g.records, func(r *record) bool { return r.Caller == from && r.continuous })
}

// noteScan records a scan that is about to begin.
func (g *Guard) noteScan(ctx context.Context, from Caller, shard sharding.Shard) error {
	g.mu.Lock()
	before := g.recordOf(from).before
	g.mu.Unlock()
	if before == nil {
		buckets, err := g.cfg.Buckets(ctx)
		if err != nil {
			return err
		}
		before = idsByName(buckets)
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	r := g.recordOf(from)
	if r.before == nil { // otherwise a scan may already have begun before this catalogue
		r.before = before
	}
	if shard <= sharding.ShardLimit {
		r.shards[shard] = true
	}
	return nil
}

// reportRequest is the request of peer.MethodOldBackups, in JSON.
type reportRequest struct {
	User    string
	Buckets map[string]uint64 // the IDs in the final catalogue
}

// report compares a record with the final catalogue. The answer to a reportRequest is a list of these.
type report struct {
	Open    bool             // the connection still exists
	Shards  []sharding.Shard // the shards whose scans it has requested
	Changed []string         // the buckets that have got their names since its first scan
}

// ServeReports serves peer.MethodOldBackups.
func (g *Guard) ServeReports(request []byte) ([]byte, error) {
	var q reportRequest
	if err := json.Unmarshal(request, &q); err != nil {
		return nil, err
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.records = slices.DeleteFunc(g.records, (*record).isObsolete)
	var reports []report
	for _, r := range g.records {
		if r.User == q.User && !r.continuous {
			r.reported = r.isOpen()
			reports = append(reports, report{Open: r.reported, Shards: slices.Collect(maps.Keys(r.shards)), Changed: r.changedIn(q.Buckets)})
		}
	}
	return json.Marshal(reports)
}

func (r *record) changedIn(buckets map[string]uint64) (names []string) {
	for name, id := range buckets {
		if r.before != nil && r.before[name] != id {
			names = append(names, name)
		}
	}
	return names
}
