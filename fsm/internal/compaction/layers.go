package compaction

import "github.com/cockroachdb/pebble/v2"

// The layers of L0 are the backlog of compactions. As they pile up, compactions first stop pausing, and then bulk writes
// slow down, so that Pebble never has to block all writes.

// headroomSeconds is the time in which slowed writes may fill the remaining layers.
const headroomSeconds = 10

// Shape is how much the first levels may hold. It depends on the free disk space, because one compaction may rewrite them all.
type Shape struct {
	Layers     int // the number of layers in L0 at which a compaction starts
	LayerBytes int64
	Cramped    bool // the disk has no room for further layers, so no work may be put off
}

func (c *Compactor) applyShape(o *pebble.Options) {
	s := c.cfg.Shape()
	o.L0CompactionThreshold = 2 * s.Layers // Pebble compacts at half of it
	o.LBaseMaxBytes = int64(s.Layers) * s.LayerBytes
	// More compactions run as more layers wait: all of them at twice as many layers as start one.
	o.Experimental.L0CompactionConcurrency = max(2*s.Layers/(c.cfg.AtOnce-1), 1)
}

// NoteLayers records the current number of layers.
func (c *Compactor) NoteLayers(layers int) { c.layers.Store(int64(layers)) }

// Urgency returns by how much compactions should shorten their pauses, from 0 to 1. It reaches 1 at twice as many
// layers as start a compaction, so one pass ends at about the time the next is due.
func (c *Compactor) Urgency() float64 {
	s := c.cfg.Shape()
	if s.Cramped || c.cfg.DiskLow() || c.manual.Load() > c.unhurried.Load() {
		return 1
	}
	return min(max(float64(c.layers.Load())/float64(s.Layers)-1, 0), 1)
}

// BulkRate returns how many bytes of bulk writes the store can take in a second, if compactions are so far behind that this is limited.
func (c *Compactor) BulkRate() (rate float64, limited bool) {
	const reserved = 2 // for the write buffers, and for light writes
	layers := int(c.layers.Load())
	if layers < c.cfg.StopLayers*2/3 || c.Suspended() || c.cfg.HasDamage() { // waiting would not help; see update
		return 0, false
	}
	headroom := int64(max(c.cfg.StopLayers-reserved-layers, 0)) * c.cfg.Shape().LayerBytes
	return float64(headroom) / headroomSeconds, true
}
