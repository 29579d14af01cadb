package openfiles

import "testing"

// These are the figures in docs/production.md.
func TestDivide(t *testing.T) {
	for limit, want := range map[int]Budget{
		1024:  {Clients: 512, Tables: 128, Handshakes: 64, Probes: 16},
		65536: {Clients: 57344, Tables: 1000, Handshakes: 1024, Probes: 256},
	} {
		if got := divide(limit); got != want {
			t.Errorf("limit %d: got %+v, want %+v", limit, got, want)
		}
	}
}
