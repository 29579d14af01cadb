package replica

import (
	"testing"
	"time"
)

func TestLoadCoversTheLastSeconds(t *testing.T) {
	var r Replica
	now := time.Now()
	for i, second := range []struct{ read, written, wantRead, wantWritten int }{
		{7, 7, 0, 0}, // one sample has no rate
		{100, 1, 100, 1},
		{300, 0, 200, 1},
		{0, 0, 134, 1},
		{0, 0, 100, 1},
		{0, 0, 80, 1},
		{0, 0, 60, 0},
		{0, 50, 0, 10},
	} {
		r.CountRead(second.read)
		r.CountWritten(second.written)
		r.load.sample(now.Add(time.Duration(i) * time.Second))
		if read, written := r.load.rates(); int(read) != second.wantRead || int(written) != second.wantWritten {
			t.Errorf("second %d: got %d read and %d written, want %d and %d", i, read, written, second.wantRead, second.wantWritten)
		}
	}
}
