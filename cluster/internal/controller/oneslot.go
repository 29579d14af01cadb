package controller

import (
	"fmt"

	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/redisname"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// Which new buckets get one slot. Every interface creates buckets here, so a Redis database has one slot however it
// comes into being, unless its creator asks to spread it.

// optionBits returns the bits that the ID of a new bucket gets for one slot, or for the choice against it.
// The catalogue must be confirmed.
func (c *Controller) optionBits(name string, o kv.BucketOptions) (uint64, error) {
	switch {
	case o.OneSlot && o.Spread:
		return 0, fmt.Errorf("%w: a bucket cannot both have one slot and be spread", kv.ErrInvalid)
	case (o.OneSlot || o.Spread) && c.cfg.Catalogue.Version() < codec.OneSlotVersion:
		return 0, fmt.Errorf("%w: the choice between one slot and spreading needs format version %d, but the cluster has %d; "+
			"until all nodes are updated, every bucket is spread", kv.ErrInvalid, codec.OneSlotVersion, c.cfg.Catalogue.Version())
	case o.Spread:
		return sharding.Spread, nil
	case o.OneSlot || c.oneSlotByDefault(name):
		return sharding.OneSlot, nil
	}
	return 0, nil
}

// oneSlotByDefault reports whether a new bucket gets one slot because of its name.
func (c *Controller) oneSlotByDefault(name string) bool {
	return c.cfg.Catalogue.Version() >= codec.OneSlotVersion && redisname.Database(name) >= 0
}
