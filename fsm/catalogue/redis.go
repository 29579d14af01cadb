package catalogue

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/manykv/manykv/fsm/internal/logentry"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// RedisBuckets has the names that the setting redis_databases has on each node. They are in the catalogue, so
// that a new bucket gets the same options whichever node leads, and whichever nodes are down.
type RedisBuckets map[sharding.NodeID][]string

// Has reports whether any node serves a name.
func (r RedisBuckets) Has(name string) bool {
	for _, names := range r {
		if slices.Contains(names, name) {
			return true
		}
	}
	return false
}

// AppendRedisBuckets appends the command that replaces a node's names in RedisBuckets. It fails with kv.ErrInvalid
// if the node does not exist, or if the cluster's format version is below codec.OneSlotVersion.
//
//	redis-buckets  id string · names
func AppendRedisBuckets(dst []byte, id sharding.NodeID, names []string) []byte {
	return codec.AppendKeys(codec.AppendString(codec.AppendHeader(dst, codec.KindRedisBuckets), string(id)), names)
}

func (s *State) redisBuckets(b *pebble.Batch, body *codec.Decoder) (Result, error) {
	id, names := sharding.NodeID(body.String()), body.Keys()
	if err := body.Finish(); err != nil {
		return Result{Err: logentry.Invalid(err)}, nil
	}
	if s.Map == nil || s.Version < codec.OneSlotVersion {
		return Result{Err: fmt.Errorf("%w: Redis buckets before the cluster has format version %d", kv.ErrInvalid, codec.OneSlotVersion)}, nil
	}
	if _, ok := s.Map.Node(id); !ok {
		return Result{Err: fmt.Errorf("%w: node %q is not a member of the cluster", kv.ErrInvalid, id)}, nil
	}
	return Result{}, s.setRedisBuckets(b, id, names)
}

// setRedisBuckets changes a node's names, or removes them.
func (s *State) setRedisBuckets(b *pebble.Batch, id sharding.NodeID, names []string) error {
	next := make(RedisBuckets)
	maps.Copy(next, s.Redis)
	s.Redis = next
	if len(names) == 0 {
		delete(next, id)
		return b.Delete(metaKey(tagRedis, string(id)), nil)
	}
	next[id] = names
	return b.Set(metaKey(tagRedis, string(id)), codec.AppendKeys(nil, names), nil)
}

// forgetRedisBuckets removes the names of nodes that are no longer in the map.
func (s *State) forgetRedisBuckets(b *pebble.Batch) (err error) {
	for id := range s.Redis {
		if _, ok := s.Map.Node(id); !ok {
			err = errors.Join(err, s.setRedisBuckets(b, id, nil))
		}
	}
	return err
}

func readRedisBuckets(from pebble.Reader) (RedisBuckets, error) {
	all := make(RedisBuckets)
	err := walkRows(from, tagRedis, func(id string, row []byte) error {
		d := codec.NewDecoder(row)
		all[sharding.NodeID(id)] = d.Keys()
		return d.Finish()
	})
	return all, err
}
