package fsm

// Apply waits for the disk when a write buffer or Pebble is full, and all reads of the shard then wait with it. So the
// store tells its leaders in time, and they hold writes back before Raft (package admission).

const (
	// The limits on the memory of all write buffers, in quarters of Config.WriteBufferBytes. They include the rows that are moving.
	tightQuarters  = 5 // beyond this, buffers that should move take only light writes
	fullQuarters   = 6 // beyond this, no buffer exceeds its share
	scarceQuarters = 7 // beyond this, buffers that are moving take only light writes, however small they are
	maxQuarters    = 8 // what the node's memory plan allows

	// inFlightShare is the fraction of a buffer that is kept for the light writes that are already in Raft.
	inFlightShare = 32
	// tightMemTableBytes is how much may follow a running flush. After a whole memtable, Pebble may block writes.
	tightMemTableBytes = memTableBytes * 3 / 4
)

// Pressure says how close a shard is to waiting for the disk in Apply. The zero value is none.
type Pressure struct {
	Full       bool    // it has no room
	Tight      bool    // it has room only for light writes
	BulkRate   float64 // if positive, the bytes per second of bulk writes that it can take
	ExpiryRate float64 // the same for writes with a TTL, while it removes expired pairs too slowly
}

// Pressure is cheap, and never waits for the disk. The pressure ends without further writes.
func (d *Data) Pressure() (p Pressure) {
	s := d.store
	if rate, limited := s.compactions.BulkRate(); limited {
		p.BulkRate = rate / float64(max(s.machines.Load(), 1))
		p.Tight = rate == 0
	}
	p.ExpiryRate = float64(d.arrears.writeRate.Load())
	// Large values bypass the buffer. Holding them back leaves the disk idle at times, which only a service justifies.
	if s.cfg.Budget.Protecting() && s.room.Flushes.Following() > tightMemTableBytes {
		p.Tight = true
	}
	if d.buffer.soon.Load() {
		share := s.bufferShare()
		p.Tight = p.Tight || s.roomUpTo(scarceQuarters) < 0 || d.shouldDrain() && d.bufferIsTight(share)
		p.Full = !d.hasRoom(share/inFlightShare, share)
	}
	return p
}

// bufferIsTight reports whether a buffer that should move has used half of its remaining room.
func (d *Data) bufferIsTight(share int) bool {
	s := d.store
	return s.roomUpTo(tightQuarters) < 0 || d.memory.Size() > (share/8*moveAt+s.largestBuffer(share))/2
}

// hasRoom reports whether the buffer can take more bytes.
func (d *Data) hasRoom(bytes, share int) bool {
	s := d.store
	if int64(bytes) > s.roomUpTo(maxQuarters) {
		return false
	}
	limit := share
	if int64(bytes) <= s.roomUpTo(fullQuarters) {
		limit = s.largestBuffer(share)
	}
	return d.memory.Size()+bytes <= limit
}

// roomUpTo returns how many bytes all buffers together can take before they reach a limit. It is negative beyond the limit.
func (s *Store) roomUpTo(quarters int64) int64 {
	return s.cfg.WriteBufferBytes/4*quarters - s.buffers.bytes.Load()
}

// largestBuffer returns how large a buffer may grow while there is memory. Shards fill up together and move one by one, so the
// last ones may exceed their share by half.
func (s *Store) largestBuffer(share int) int { return min(share+share/2, s.cfg.largestMove()) }
