package space

import "testing"

func TestClaimsShareTheLastFreeSpace(t *testing.T) {
	const entries = 600 << 10
	d := newTestDisk(t)
	d.take(255, 255)
	if d.Claim(mib - dropBytes + 1) {
		t.Fatal("a claim has left no room to drop a replica")
	}
	if !d.Claim(entries) {
		t.Fatal("entries that fit were refused")
	}
	if d.Fits(entries) || d.Claim(entries) {
		t.Fatal("the same space was promised twice")
	}
	d.Release(entries)
	if !d.Fits(entries) || d.Claimed() != 0 {
		t.Errorf("%d bytes are still claimed", d.Claimed())
	}
	d.take(256, 256)
	if !d.Claim(100) {
		t.Error("the first entry of a leader was refused")
	}
}

func TestClaimsMayUseTheReserve(t *testing.T) {
	d := newTestDisk(t)
	d.take(200, 200)
	d.take(240, 200)
	if s := d.Status(); s.Free != 0 || !d.Claim(15*mib) {
		t.Fatalf("got %+v, want no free space and a claim on the reserve", s)
	}
	if d.Use(mib) {
		t.Error("a compaction may take the claimed space")
	}
}
