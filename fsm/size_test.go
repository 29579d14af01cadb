package fsm

import (
	"testing"

	"github.com/manykv/manykv/fsm/catalogue"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/sharding"
)

// TestSizeOfTheMetaGroup: the names of its buckets have the tag that a data shard uses for its children.
func TestSizeOfTheMetaGroup(t *testing.T) {
	s := openMem(t)
	for _, r := range run(catalogueOf(t, s), 1, catalogue.AppendInit(nil, testMap(t)), catalogue.AppendRise(nil, codec.ChangesVersion, 1), catalogue.AppendCreateBucket(nil, "users")) {
		if r.Err != nil {
			t.Fatal(r.Err)
		}
	}
	if err := s.Flush(); err != nil {
		t.Fatal(err)
	}
	if bytes, err := s.ShardBytes(sharding.Meta); bytes == 0 || err != nil {
		t.Errorf("got %d bytes, %v", bytes, err)
	}
}
