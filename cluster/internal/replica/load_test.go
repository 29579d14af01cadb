package replica

import (
	"testing"
	"time"
)

func TestLoadCoversTheLastSeconds(t *testing.T) {
	var r Replica
	now := time.Now()
	for i, second := range []struct{ read, written, wantRead, wantWritten int }{
		{read: 7, written: 7, wantRead: 0, wantWritten: 0}, // one sample has no rate
		{read: 100, written: 1, wantRead: 100, wantWritten: 1},
		{read: 300, written: 0, wantRead: 200, wantWritten: 1},
		{read: 0, written: 0, wantRead: 134, wantWritten: 1},
		{read: 0, written: 0, wantRead: 100, wantWritten: 1},
		{read: 0, written: 0, wantRead: 80, wantWritten: 1},
		{read: 0, written: 0, wantRead: 60, wantWritten: 0},
		{read: 0, written: 50, wantRead: 0, wantWritten: 10},
	} {
		r.CountRead(second.read)
		r.CountWritten(second.written)
		r.load.sample(now.Add(time.Duration(i) * time.Second))
		if read, written := r.load.rates(); int(read) != second.wantRead || int(written) != second.wantWritten {
			t.Errorf("second %d: got %d read and %d written, want %d and %d", i, read, written, second.wantRead, second.wantWritten)
		}
	}
}
