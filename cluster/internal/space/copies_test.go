package space

import (
	"errors"
	"testing"
	"time"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

func TestCopiesMayUseTheSpaceOfAFullDisk(t *testing.T) {
	voters := func() []sharding.NodeID { return []sharding.NodeID{"n1", "n2", "n3"} }
	for _, c := range []struct {
		name       string
		used, copy int64 // MiB; the disk is full from 225 on, and exhausted from 233
		others     coordinator.DiskState
		fits       bool
	}{
		{"room", 100, 64, coordinator.DiskOK, true},
		{"little room", 200, 17, coordinator.DiskOK, false},
		{"full disks", 226, 3, coordinator.DiskFull, true},
		{"too much for full disks", 226, 4, coordinator.DiskFull, false},
		{"an exhausted disk", 233, 1, coordinator.DiskFull, false},
		{"exhausted followers", 100, 1, coordinator.DiskExhausted, false},
	} {
		d := newTestDisk(t)
		d.take(100, 100)
		d.take(c.used, 100)
		p := &Peers{Self: "n1", Disk: d.Disk, Nodes: fakeNodes{}}
		p.update(func(all map[sharding.NodeID]report) {
			all["n2"] = report{state: c.others, at: time.Now()}
			all["n3"] = all["n2"]
		})
		if err := p.CheckCopies(voters, c.copy*mib); (err == nil) != c.fits || !c.fits && !errors.Is(err, kv.ErrNoSpace) {
			t.Errorf("%s: got %v, want it to fit: %v", c.name, err, c.fits)
		}
	}
}
