package fsm

import (
	"maps"
	"slices"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"github.com/manykv/manykv/fsm/catalogue"
	"github.com/manykv/manykv/fsm/internal/events"
	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/fsm/internal/logentry"
	"github.com/manykv/manykv/internal/bucketid"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/health"
	"github.com/manykv/manykv/sharding"
)

// Catalogue is the state machine of shard 0. Package catalogue defines its rows and commands; this type keeps them
// in the store and shows them to readers.
type Catalogue struct {
	machine
	published atomic.Pointer[catalogue.State] // what readers see; replaced, never edited
	next      catalogue.State                 // only for the apply goroutine: ahead of published while it fills a batch
	events    events.Log                      // the undo records of recent changes, for a backup process
}

// undoBytes is the memory for the catalogue's undo records: enough for about 8,000 changes.
const undoBytes = 1 << 20

// Programs reach these types through cluster.StoppedNode, and name them by this package.
type (
	// Account is [catalogue.Account].
	Account = catalogue.Account
	// Dropping is [catalogue.Dropping].
	Dropping = catalogue.Dropping
	// Order is [catalogue.Order].
	Order = catalogue.Order
	// Users is [catalogue.Users].
	Users = catalogue.Users
)

// load reads everything that the catalogue keeps in memory, and publishes it to readers.
func (c *Catalogue) load() (err error) {
	if c.rec, err = readRecord(c.store.db, c.shard); err != nil {
		return err
	}
	if c.next, err = catalogue.Load(c.store.db); err != nil {
		return err
	}
	c.next.LastBucket, c.next.LastClient = c.rec.LastBucket, c.rec.LastClient
	c.events.Restart(c.rec.Index, c.rec.Time)
	c.publish()
	c.publishPosition()
	return nil
}

func (c *Catalogue) loadEmpty() {
	c.rec = layout.Record{}
	c.next = catalogue.State{Version: codec.FirstVersion, Users: new(catalogue.Users)}
	c.events.Restart(0, 0)
	c.publish()
	c.publishPosition()
}

// Apply applies committed entries as Data.Apply does.
func (c *Catalogue) Apply(entries []Entry) []Result { return c.apply(c, entries) }

// newBatch returns an indexed batch, because commands read what earlier ones of the same batch have written.
func (c *Catalogue) newBatch([]Entry) (*rowBatch, error) { return c.indexedBatch(), nil }

func (c *Catalogue) indexedBatch() *rowBatch { return &rowBatch{Batch: c.store.db.NewIndexedBatch()} }

func (c *Catalogue) command(b *rowBatch, e *Entry) (Result, error) {
	kind, body, err := codec.Header(e.Command)
	if err != nil {
		return Result{Err: logentry.Invalid(err)}, nil
	}
	if kind == codec.KindLead {
		return Result{Err: c.lead(body, e.Term)}, nil
	}
	result, err := c.next.Apply(b.Batch, e.Index, kind, body)
	if undo := c.next.TakeUndo(); err == nil && len(undo) > 0 {
		c.addEvents(e, undo)
	}
	return result, err
}

// addEvents keeps the undo records of an entry. It runs before the rows are written, so whoever has
// read a change also finds its record.
func (c *Catalogue) addEvents(e *Entry, undo [][]byte) {
	batch := c.events.Begin(e.Index)
	defer batch.Commit(undoBytes)
	batch.Mark(markOf(e, c.rec.Time))
	for _, record := range undo {
		batch.Add(&events.Event{Index: e.Index, Row: record})
	}
}

// lead starts a leader's term. The slots in the command have no meaning for the catalogue.
func (c *Catalogue) lead(body *codec.Decoder, term uint64) error {
	body.U16()
	body.U16()
	if err := body.Finish(); err != nil {
		return logentry.Invalid(err)
	}
	c.rec.LeadTerm = term
	return nil
}

func (c *Catalogue) finish(*rowBatch) error {
	c.rec.LastBucket, c.rec.LastClient = c.next.LastBucket, c.next.LastClient
	return nil
}

func (c *Catalogue) put(b *rowBatch) error { return c.store.commitTo(b.Batch) }

func (c *Catalogue) publish() {
	c.events.Begin(c.rec.Index).Commit(undoBytes) // advances over the entries without records
	snapshot := c.next
	c.published.Store(&snapshot)
}

// Map returns the cluster's map, or nil if the cluster has not been founded yet.
func (c *Catalogue) Map() *sharding.Map { return c.published.Load().Map }

// BeforeHeal returns the map to which the replicas return after a heal, or nil.
func (c *Catalogue) BeforeHeal() *sharding.Map { return c.published.Load().BeforeHeal }

// Zones returns the nodes' zones. The map is immutable: a change replaces it.
func (c *Catalogue) Zones() sharding.Zones { return c.published.Load().Zones }

// RedisBuckets returns the buckets that the nodes have assigned to Redis databases. The map is immutable.
func (c *Catalogue) RedisBuckets() catalogue.RedisBuckets { return c.published.Load().Redis }

// Health returns the view of the nodes' health.
func (c *Catalogue) Health() health.View { return c.published.Load().Health }

// Users returns the table of users, which is empty at first.
func (c *Catalogue) Users() *catalogue.Users { return c.published.Load().Users }

// Revision returns a number that grows with each new or renamed bucket and each change of users. So it also reveals a bucket
// or a user that existed only between two reads.
func (c *Catalogue) Revision() uint64 { return c.published.Load().Revision() }

// Version returns the cluster's format version, which is at least codec.FirstVersion.
func (c *Catalogue) Version() int { return c.published.Load().Version }

// Bucket returns the id of a bucket; ok is false if it does not exist.
func (c *Catalogue) Bucket(name string) (id uint64, ok bool, err error) {
	if err := c.store.acquire(); err != nil {
		return 0, false, err
	}
	defer c.store.release()
	if err := c.Damage(); err != nil {
		return 0, false, err
	}
	return catalogue.BucketID(c.store.db, name)
}

// Assigned reports whether the catalogue may have given out a bucket id. The bucket may have been deleted.
func (c *Catalogue) Assigned(id uint64) bool {
	return bucketid.Number(id) <= c.published.Load().LastBucket
}

// LastBucket returns the number of the newest bucket; see bucketid.Number.
func (c *Catalogue) LastBucket() uint64 { return c.published.Load().LastBucket }

// BucketCount returns the number of buckets.
func (c *Catalogue) BucketCount() int { return c.published.Load().Buckets }

// Buckets returns the names of all buckets, sorted.
func (c *Catalogue) Buckets() ([]string, error) {
	ids, err := c.BucketIDs()
	return slices.Sorted(maps.Keys(ids)), err
}

// BucketIDs returns the ids of all buckets by name.
func (c *Catalogue) BucketIDs() (map[string]uint64, error) {
	return readStore(c, catalogue.BucketIDs)
}

// BucketName returns the name that belongs to a handle, or ""; see catalogue.BucketName.
func (c *Catalogue) BucketName(handle uint64) (string, error) {
	return readSnapshot(c, func(from pebble.Reader) (string, error) { return catalogue.BucketName(from, handle) })
}

// Refuses reports whether shards refuse a handle; see catalogue.Refuses.
func (c *Catalogue) Refuses(handle uint64) (bool, error) {
	return readSnapshot(c, func(from pebble.Reader) (bool, error) {
		rec, err := readRecord(from, c.shard) // the published state may be older or newer than the rows
		if err != nil {
			return false, err
		}
		return catalogue.Refuses(from, rec.LastBucket, handle)
	})
}

// LookUp returns the binding of a name and the pending switch. Each is the zero value if there is none.
func (c *Catalogue) LookUp(name string) (b catalogue.Binding, pending catalogue.Switch, err error) {
	pending, err = readSnapshot(c, func(from pebble.Reader) (catalogue.Switch, error) {
		if b, err = catalogue.BindingOf(from, name); err != nil {
			return catalogue.Switch{}, err
		}
		return catalogue.PendingSwitch(from)
	})
	return b, pending, err
}

// PendingSwitch returns the switch of buckets that is under way, or the zero value.
func (c *Catalogue) PendingSwitch() (catalogue.Switch, error) {
	return readStore(c, catalogue.PendingSwitch)
}

// Kept is catalogue.Kept.
func (c *Catalogue) Kept(name, source string) (uint64, error) {
	return readSnapshot(c, func(from pebble.Reader) (uint64, error) { return catalogue.Kept(from, name, source) })
}

// CheckSwitch returns why the buckets do not allow a switch, or nil.
func (c *Catalogue) CheckSwitch(q catalogue.SwitchRequest) error {
	_, err := readSnapshot(c, func(from pebble.Reader) (struct{}, error) { return struct{}{}, catalogue.CheckSwitch(from, q) })
	return err
}

// Dropping returns the deleted buckets that some shards have not dropped yet, sorted by id.
func (c *Catalogue) Dropping() ([]catalogue.Dropping, error) {
	return readStore(c, catalogue.AllDropping)
}

// DroppingBucket is Dropping for one bucket. It returns the zero value if no shard has yet to drop it.
func (c *Catalogue) DroppingBucket(id uint64) (catalogue.Dropping, error) {
	return readStore(c, func(from pebble.Reader) (catalogue.Dropping, error) {
		return catalogue.DroppingBucket(from, id)
	})
}

// Orders returns the decisions on which of the existing buckets are ordered, sorted by id.
func (c *Catalogue) Orders() ([]catalogue.Order, error) { return readStore(c, catalogue.Orders) }

// Order returns the decision on whether a bucket is ordered, or the zero value.
func (c *Catalogue) Order(bucket uint64) (catalogue.Order, error) {
	return readStore(c, func(from pebble.Reader) (catalogue.Order, error) {
		return catalogue.BucketOrder(from, bucket)
	})
}

// Quotas returns the quotas of the buckets that have one, in bytes by id.
func (c *Catalogue) Quotas() (map[uint64]int64, error) { return readStore(c, catalogue.Quotas) }

// readStore calls read unless the catalogue is damaged, and keeps the store open meanwhile.
func readStore[T any](c *Catalogue, read func(pebble.Reader) (T, error)) (none T, err error) {
	if err := c.store.acquire(); err != nil {
		return none, err
	}
	defer c.store.release()
	if err := c.Damage(); err != nil {
		return none, err
	}
	return read(c.store.db)
}

// readSnapshot is readStore for several rows that must be from the same state.
func readSnapshot[T any](c *Catalogue, read func(pebble.Reader) (T, error)) (T, error) {
	return readStore(c, func(pebble.Reader) (T, error) {
		state := c.store.db.NewSnapshot()
		defer func() { _ = state.Close() }() // it has no error to report
		return read(state)
	})
}
