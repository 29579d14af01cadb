package fsm

import (
	"fmt"
	"sync/atomic"

	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// Catalogue is the state machine of shard 0: the cluster's map and the zones of its
// nodes, its buckets, its users and the ids of its clients.
type Catalogue struct {
	machine

	// These fields are what readers see.
	table   atomic.Pointer[sharding.Map]
	zones   atomic.Pointer[sharding.Zones]
	users   atomic.Pointer[Users]
	version atomic.Int64

	// These fields are only for the apply goroutine, and ahead of the four above while it fills a
	// batch.
	next        *sharding.Map
	nextZones   sharding.Zones // replaced, never edited
	nextUsers   *Users         // replaced, never edited
	nextVersion int
}

// load reads everything that the catalogue keeps in memory, and publishes it to readers.
func (c *Catalogue) load() (err error) {
	if c.rec, err = readRecord(c.store.db, c.shard); err != nil {
		return err
	}
	b, err := row(c.store.db, rowKey(sharding.Meta, tagMap, ""))
	if err != nil {
		return err
	}
	c.next = nil
	if b != nil {
		if c.next, err = sharding.DecodeMap(b); err != nil {
			return fmt.Errorf("fsm: the map of the catalogue: %w", err)
		}
	}
	if c.nextVersion, err = c.store.readVersion(); err != nil {
		return err
	}
	if c.nextZones, err = readZones(c.store.db); err != nil {
		return err
	}
	if c.nextUsers, err = readUsers(c.store.db); err != nil {
		return err
	}
	c.publish()
	c.publishPosition()
	return nil
}

// Apply applies committed entries as Data.Apply does.
func (c *Catalogue) Apply(entries []Entry) []Result { return c.apply(c, entries) }

// Map returns the cluster's map, or nil if the cluster has not been founded yet.
func (c *Catalogue) Map() *sharding.Map { return c.table.Load() }

// newBatch returns an indexed batch, because whether a bucket exists may depend on an earlier entry
// of the same batch.
func (c *Catalogue) newBatch([]Entry) (*rowBatch, error) {
	return &rowBatch{Batch: c.store.db.NewIndexedBatch()}, nil
}

func (c *Catalogue) put(b *rowBatch) error { return c.store.commitTo(b.Batch) }

func (c *Catalogue) finish(*rowBatch) error { return nil } // every command writes its own rows

func (c *Catalogue) publish() {
	c.table.Store(c.next)
	c.zones.Store(new(c.nextZones))
	c.users.Store(c.nextUsers)
	c.version.Store(int64(c.nextVersion))
}

func (c *Catalogue) command(b *rowBatch, e *Entry) (Result, error) {
	kind, body, err := kv.Header(e.Command)
	if err != nil {
		return Result{Err: invalid(err)}, nil
	}
	switch kind {
	case kv.KindLead:
		return Result{Err: c.lead(body, e.Term)}, nil
	case kv.KindInit:
		return c.foundCluster(b, body)
	case kv.KindCreateBucket, kv.KindMakeBucket, kv.KindMakeOrdered:
		return c.createBucket(b, kind, body)
	case kv.KindOrderBucket:
		return c.orderBucket(b, body)
	case kv.KindDeleteBucket:
		return c.deleteBucket(b, body)
	case kv.KindDropped:
		return c.dropped(b, body)
	case kv.KindNewClient:
		return c.newClient(body), nil
	case kv.KindRise:
		return c.raiseVersion(b, body)
	case kv.KindNodeZone:
		return c.nodeZone(b, body)
	case kv.KindReserve:
		return c.reserve(b, body)
	case kv.KindPublish:
		return c.publishChild(b, body)
	case kv.KindAddUser, kv.KindSetUser, kv.KindRemoveUser:
		return c.changeUser(b, kind, body)
	case kv.KindUsersPiece:
		return storeUsersPiece(b, body)
	case kv.KindAddUsers:
		return c.addUsers(b, body)
	}
	change := mapChanges[kind]
	switch {
	case change == nil:
		return Result{Err: fmt.Errorf("%w: command kind %d for the catalogue", kv.ErrInvalid, kind)}, nil
	case c.next == nil:
		return Result{Err: fmt.Errorf("%w: command kind %d before the cluster was founded", kv.ErrInvalid, kind)}, nil
	}
	return c.changeMap(b, body, change)
}

// lead starts a leader's term. The slots in the command have no meaning for the catalogue.
func (c *Catalogue) lead(body *kv.Decoder, term uint64) error {
	body.U16()
	body.U16()
	if err := body.Finish(); err != nil {
		return invalid(err)
	}
	c.rec.LeadTerm = term
	return nil
}

// AppendInit appends the command that founds the cluster with its first map. Only the first such
// command has an effect.
//
//	init  map (sharding.Map)
func AppendInit(dst []byte, m *sharding.Map) []byte {
	return m.Append(kv.AppendHeader(dst, kv.KindInit))
}

func (c *Catalogue) foundCluster(b *rowBatch, body *kv.Decoder) (Result, error) {
	m, err := sharding.DecodeMap(body.Rest())
	if err != nil {
		return Result{Err: invalid(err)}, nil
	}
	if c.next != nil {
		return Result{}, nil
	}
	return Result{}, c.setMap(b, m)
}

// setMap stores the next map, and removes the zones of nodes that are no longer in it.
func (c *Catalogue) setMap(b *rowBatch, m *sharding.Map) error {
	c.next = m
	for id := range c.nextZones {
		if _, ok := m.Node(id); !ok {
			if err := c.setZone(b, id, ""); err != nil {
				return err
			}
		}
	}
	return b.Set(rowKey(sharding.Meta, tagMap, ""), m.Append(nil), nil)
}

// AppendNewClient appends the command that allocates a client id. The Result has the id; ids count
// from 1 and are never reused.
//
//	new-client  (nothing)
func AppendNewClient(dst []byte) []byte { return kv.AppendHeader(dst, kv.KindNewClient) }

func (c *Catalogue) newClient(body *kv.Decoder) Result {
	if err := body.Finish(); err != nil {
		return Result{Err: invalid(err)}
	}
	c.rec.lastClient++
	return Result{Value: c.rec.lastClient}
}
