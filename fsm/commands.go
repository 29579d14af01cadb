package fsm

import (
	"github.com/manykv/manykv/fsm/catalogue"
	"github.com/manykv/manykv/fsm/internal/apply"
	"github.com/manykv/manykv/fsm/internal/layout"
)

// Package apply has the commands of data shards. This file has what leaders need to propose them, and what
// readers may know of their state.

// NoEnd is what Due returns if no pair has an expiry.
const NoEnd = apply.NoEnd

// AppendOrder appends the command that passes a decision to a data shard. It changes nothing if the shard
// has that decision or a later one, or has dropped the bucket.
func AppendOrder(dst []byte, o catalogue.Order) []byte { return apply.AppendOrder(dst, o) }

// AppendFence appends the command that passes a fence to a data shard. It changes nothing if the shard has that
// generation or a later one, or has dropped the bucket.
func AppendFence(dst []byte, f catalogue.Fence) []byte { return apply.AppendFence(dst, f) }

// AppendSpill appends the command that moves idle sessions from memory to disk.
func AppendSpill(dst []byte) []byte { return apply.AppendSpill(dst) }

// TimeLeft returns the remaining TTL, in ms, of a pair at a given time of its shard; 0 if the pair
// has no expiry.
func TimeLeft(now, expiry uint64) uint64 { return apply.TimeLeft(now, expiry) }

// Due returns a time, in ms of the shard's time, before which no row is due. Only commands of codec.KindSweep advance it.
func (d *Data) Due() uint64 { return d.state.Due() }

// SpillDue reports whether the leader should propose a spill, so that no new client is refused.
func (d *Data) SpillDue() bool { return d.state.SpillDue() }

// SessionBytes returns the size of the rows in which the shard remembers its clients.
func (d *Data) SessionBytes() int { return d.state.SessionBytes() }

// Order returns the shard's copy of the decision on a bucket, or the zero value.
func (d *Data) Order(bucket uint64) catalogue.Order { return d.state.Orders().Of(bucket) }

// CheckHandle returns kv.ErrNoSuchStore if a bucket no longer has the name for which a handle was issued. It returns
// kv.ErrUnavailable if the replica has not applied that name yet, and so may lack some of the bucket's pairs.
func (d *Data) CheckHandle(handle uint64) error { return d.state.CheckHandle(handle) }

// Child is a shard that was split off another one.
type Child = layout.Child

// Children returns the shards that were split off this one, by number. A state that includes an entry
// with which the shard has split is never seen before its child is here. The caller must not change them.
func (d *Data) Children() []Child { return d.state.Children() }
