package openfiles

import "testing"

func TestDivide(t *testing.T) {
	for limit, want := range map[int]Budget{
		1024:  {Clients: 512, Tables: 128, Handshakes: 64, Probes: 16},
		32768: {Clients: 24576, Tables: 2048, Handshakes: 1024, Probes: 256},
		65536: {Clients: 40960, Tables: 18432, Handshakes: 1024, Probes: 256},
	} {
		if got := divide(limit); got != want {
			t.Errorf("limit %d: got %+v, want %+v", limit, got, want)
		}
	}
}
