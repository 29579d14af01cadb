package status

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/gateway/console"
	"github.com/manykv/manykv/internal/terminal"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// Buckets with one slot that outgrow a node. More nodes don't help them, so the usual advice for a full disk would mislead.

const (
	// outgrowingShare is the inverse of the share of a node's capacity from which a bucket gets a warning. Spreading
	// it takes a second copy, so the warning must come long before the disk is full.
	outgrowingShare = 2
	// minDiskShare is the inverse of the least share of the whole disk. It keeps other programs' files from making a
	// small bucket look too large.
	minDiskShare = 10
	// maxOpened is how many of the largest buckets are opened to find the name of an ID.
	maxOpened = 32
)

// outgrowing is a bucket with one slot, and the node that has the least room for it.
type outgrowing struct {
	coordinator.SlotSize
	node *Node
}

func (v *View) largestSlots() map[sharding.Shard]coordinator.SlotSize {
	return coordinator.LargestSlots(v.m, v.allReports())
}

// capacity returns how much data the node's disk can hold.
func (n *Node) capacity() uint64 { return n.StoreBytes + uint64(max(n.Disk.Room, 0)) }

func (v *View) outgrowingBuckets() (all []outgrowing) {
	if v.m == nil {
		return nil
	}
	largest := v.largestSlots()
	for _, shard := range slices.Sorted(maps.Keys(largest)) {
		o := outgrowing{SlotSize: largest[shard]}
		for _, id := range v.m.Group(shard).Replicas {
			n := v.Node(id)
			if n == nil || n.Disk.Size == 0 || o.Bytes < max(n.capacity()/outgrowingShare, uint64(n.Disk.Size)/minDiskShare) {
				continue
			}
			if o.node == nil || n.capacity() < o.node.capacity() {
				o.node = n
			}
		}
		if o.node != nil && o.Bucket&sharding.OneSlot != 0 {
			all = append(all, o)
		}
	}
	return all
}

func (v *View) oneSlotWarnings() (warnings []console.Alert) {
	for _, o := range v.outgrowingBuckets() {
		subject, name, verb := "a bucket with one slot", "NAME", "may soon be"
		if known := v.bucketNames[o.Bucket]; known != "" {
			subject, name = fmt.Sprintf("bucket %q has one slot, and", known), terminal.PlainName(known)
		}
		if o.node.Disk.State.Full() {
			verb = "is"
		}
		warnings = append(warnings, console.Alert{
			Text: fmt.Sprintf("%s %s too large for node %s: it takes %s of the %s that fit there",
				subject, verb, o.node.Node, v.roughSize(o.Bytes), v.roughSize(max(o.node.capacity(), o.Bytes))),
			Detail: "Each of its replicas holds all its keys, so more nodes alone do not help.",
			Help: "Enlarge the volumes. Or add nodes and spread it, which needs room for a second copy, " +
				"and limits atomic changes to keys with the same hash tag:",
			Command: fmt.Sprintf("manykv bucket set %s --spread", name),
		})
	}
	return warnings
}

// nameOutgrowing makes those warnings name their buckets, as far as the user may read them.
func (v *View) nameOutgrowing(ctx context.Context, from bucketSource) {
	unnamed := v.outgrowingBuckets()
	if len(unnamed) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, sizesTime)
	defer cancel()
	sizes, _ := from.BucketSizes(ctx) // the warnings are valid without names
	slices.SortFunc(sizes, func(a, b kv.BucketSize) int { return cmp.Compare(b.Bytes, a.Bytes) })
	v.bucketNames = make(map[uint64]string)
	for _, size := range sizes[:min(len(sizes), maxOpened)] {
		b, err := from.Bucket(ctx, size.Name)
		if err != nil {
			continue
		}
		_, id := b.ID()
		v.bucketNames[id] = size.Name
		unnamed = slices.DeleteFunc(unnamed, func(o outgrowing) bool { return o.Bucket == id })
		if len(unnamed) == 0 {
			break
		}
	}
	v.addVerdict()
}
