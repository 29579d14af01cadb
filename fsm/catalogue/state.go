package catalogue

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/fsm/internal/logentry"
	"github.com/manykv/manykv/fsm/internal/pebblerow"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/health"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// Tags of the catalogue's rows. Tag 0 is for the record, which package fsm writes.
const (
	tagMap        byte = 1
	tagBucket     byte = 2
	tagVersion    byte = 3
	tagZone       byte = 4
	tagUser       byte = 5
	tagUsers      byte = 6 // the version of the table of users
	tagBucketName byte = 7
	tagDropping   byte = 16
	tagOrder      byte = 17
	tagUsersPiece byte = 18
	tagQuota      byte = 19
	tagResult     byte = 20
	tagResultRing byte = 21
	tagHealth     byte = 22
	tagBeforeHeal byte = 23
	tagBinding    byte = 24
	tagSwitch     byte = 25
	tagRedis      byte = 26
	tagKept       byte = 27
	tagRemoved    byte = 28
)

// metaKey returns the disk key of a row of the catalogue.
func metaKey(tag byte, name string) []byte { return layout.Key(sharding.Meta, tag, name) }

// walkRows visits the rows of a tag in the order of their names.
func walkRows(from pebble.Reader, tag byte, visit func(name string, value []byte) error) error {
	err := layout.Each(pebblerow.Scan(from), metaKey(tag, ""), func(name, value []byte) error { return visit(string(name), value) })
	if err != nil {
		return fmt.Errorf("fsm: listing rows of tag %d: %w", tag, err)
	}
	return nil
}

// State is the part of the catalogue that is kept in memory; buckets are only in its rows. Commands replace the
// values of its fields and never edit them, so a copy of a State is a snapshot.
type State struct {
	Map     *sharding.Map // nil until the cluster is founded
	Zones   sharding.Zones
	Redis   RedisBuckets
	Health  health.View
	Users   *Users
	Version int // the cluster's format version
	Buckets int // the number of buckets

	// BeforeHeal is the map to which the replicas return after a heal, or nil; see AppendGathered.
	BeforeHeal *sharding.Map

	// The newest ids that were assigned. They have no rows: package fsm stores them in its record.
	LastBucket uint64 // a number, without the bits for options
	LastClient uint64

	index     uint64   // the index of the entry that is being applied
	minBucket uint64   // the lowest number for a bucket that this entry creates
	slotBits  uint64   // that bucket's bit of sharding.SlotChoice, if it gets one
	undo      [][]byte // the records for TakeUndo
}

// Result is the outcome of a command.
type Result = logentry.Result

// Load reads the state from the catalogue's rows. The caller fills in LastBucket and LastClient.
func Load(from pebble.Reader) (s State, err error) {
	if s.Map, err = readMap(from, tagMap); err != nil {
		return State{}, err
	}
	if s.BeforeHeal, err = readMap(from, tagBeforeHeal); err != nil {
		return State{}, err
	}
	if s.Version, err = readVersion(from); err != nil {
		return State{}, err
	}
	if s.Buckets, err = countBuckets(from); err != nil {
		return State{}, err
	}
	if s.Zones, err = readZones(from); err != nil {
		return State{}, err
	}
	if s.Redis, err = readRedisBuckets(from); err != nil {
		return State{}, err
	}
	if s.Health, err = readHealth(from); err != nil {
		return State{}, err
	}
	if s.Users, err = readUsers(from); err != nil {
		return State{}, err
	}
	return s, nil
}

// readMap returns the map in a row, or nil if the row does not exist.
func readMap(from pebble.Reader, tag byte) (*sharding.Map, error) {
	b, err := pebblerow.Get(from, metaKey(tag, ""))
	if err != nil || b == nil {
		return nil, err
	}
	m, err := sharding.DecodeMap(b)
	if err != nil {
		return nil, fmt.Errorf("fsm: the map of the catalogue: %w", err)
	}
	return m, nil
}

// Apply applies the command of the log entry with the given index, and writes its rows to b. The batch must be
// indexed, because whether a bucket exists may depend on an earlier command of the same batch.
//
// An error in the Result refuses the command on every replica. The returned error is a failure of this store: the
// caller must stop, and discard both the batch and the State.
func (s *State) Apply(b *pebble.Batch, index uint64, kind codec.Kind, body *codec.Decoder) (Result, error) {
	s.index = index
	switch kind {
	case codec.KindInit:
		return s.foundCluster(b, body)
	case codec.KindCreateBucket, codec.KindMakeBucket, codec.KindMakeOrdered:
		return s.createBucket(b, kind, body)
	case codec.KindOrderBucket:
		return s.orderBucket(b, body)
	case codec.KindSetQuota:
		return s.setQuota(b, body)
	case codec.KindNumbered:
		return s.numbered(b, body)
	case codec.KindOnce:
		return s.once(b, body)
	case codec.KindDeleteBucket:
		return s.deleteBucket(b, body)
	case codec.KindDropped:
		return s.dropped(b, body)
	case codec.KindBeginSwitch:
		return s.beginSwitch(b, body)
	case codec.KindEndSwitch:
		return s.endSwitch(b, body)
	case codec.KindNewClient:
		return s.newClient(body), nil
	case codec.KindRise:
		return s.raiseVersion(b, body)
	case codec.KindNodeZone:
		return s.nodeZone(b, body)
	case codec.KindRedisBuckets:
		return s.redisBuckets(b, body)
	case codec.KindHealth:
		return s.changeHealth(b, body)
	case codec.KindGathered:
		return s.gathered(b, body)
	case codec.KindRegroup:
		return s.regroup(b, body)
	case codec.KindReplicas:
		return s.setReplicas(b, body)
	case codec.KindReserve:
		return s.reserve(b, body)
	case codec.KindPublish:
		return s.publishChild(b, body)
	case codec.KindAddUser, codec.KindSetUser, codec.KindRemoveUser:
		return s.changeUser(b, kind, body)
	case codec.KindUsersPiece:
		return storeUsersPiece(b, body)
	case codec.KindAddUsers:
		return s.addUsers(b, body)
	}
	change := mapChanges[kind]
	switch {
	case change == nil:
		return Result{Err: fmt.Errorf("%w: command kind %d for the catalogue", kv.ErrInvalid, kind)}, nil
	case s.Map == nil:
		return Result{Err: fmt.Errorf("%w: command kind %d before the cluster was founded", kv.ErrInvalid, kind)}, nil
	}
	return s.changeMap(b, body, change)
}

// AppendInit appends the command that founds the cluster with its first map. Only the first such
// command has an effect.
//
//	init  map (sharding.Map)
func AppendInit(dst []byte, m *sharding.Map) []byte {
	return m.Append(codec.AppendHeader(dst, codec.KindInit))
}

func (s *State) foundCluster(b *pebble.Batch, body *codec.Decoder) (Result, error) {
	m, err := sharding.DecodeMap(body.Rest())
	if err != nil {
		return Result{Err: logentry.Invalid(err)}, nil
	}
	if s.Map != nil {
		return Result{}, nil
	}
	return Result{}, s.setMap(b, m)
}

// setMap stores the next map, and removes the zones, Redis buckets and health of nodes that are no longer in it.
func (s *State) setMap(b *pebble.Batch, m *sharding.Map) error {
	s.Map = m
	for id := range s.Zones {
		if _, ok := m.Node(id); !ok {
			if err := s.setZone(b, id, ""); err != nil {
				return err
			}
		}
	}
	if v := s.Health.Within(m); len(v.Nodes) < len(s.Health.Nodes) {
		if err := s.setHealth(b, v, s.index); err != nil {
			return err
		}
	}
	if err := errors.Join(s.expireBeforeHeal(b), s.forgetRedisBuckets(b)); err != nil {
		return err
	}
	return b.Set(metaKey(tagMap, ""), m.Append(nil), nil)
}

// AppendNewClient appends the command that allocates a client id. The Result has the id; ids count
// from 1 and are never reused.
//
//	new-client  (nothing)
func AppendNewClient(dst []byte) []byte { return codec.AppendHeader(dst, codec.KindNewClient) }

func (s *State) newClient(body *codec.Decoder) Result {
	if err := body.Finish(); err != nil {
		return Result{Err: logentry.Invalid(err)}
	}
	s.LastClient++
	return Result{Value: s.LastClient}
}

// Refound replaces the map with the first one of a new cluster, and writes the changed rows to the indexed batch b.
// New buckets get ids above lastBucket. The map's epoch is the index from which the logs continue. found has
// names, by id, for buckets that have none.
func (s *State) Refound(b *pebble.Batch, m *sharding.Map, lastBucket uint64, found map[uint64]string) error {
	hadHealth := s.Health.Version > 0
	err := errors.Join(s.setMap(b, m), renewOrders(b, m.Epoch))
	if hadHealth { // the new nodes are healthy, even if they have old names
		err = errors.Join(err, s.setHealth(b, health.View{}, m.Epoch))
	}
	for id, name := range found {
		id8 := binary.BigEndian.AppendUint64(nil, id)
		err = errors.Join(err, s.nameBucket(b, id, name), b.Set(metaKey(tagBucket, name), id8, nil), b.Delete(droppingKey(id), nil))
	}
	s.Buckets += len(found)
	s.LastBucket = max(s.LastBucket, lastBucket)
	return err
}

// Rebind changes names and bindings at once, after Refound. The caller gives the shards their fences.
func (s *State) Rebind(b *pebble.Batch, renames []Rename) error {
	s.index = s.Map.Epoch // there is no entry, but the users get a version
	return s.changeNames(b, Switch{Renames: renames})
}
