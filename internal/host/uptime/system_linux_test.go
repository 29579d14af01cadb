package uptime

import (
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func TestSystemCountsFromTheBoot(t *testing.T) {
	clock := System()
	if clock.Boot == 0 || clock.Boot != System().Boot {
		t.Errorf("got the boots %x and %x, want the same one", clock.Boot, System().Boot)
	}

	var info unix.Sysinfo_t
	before := clock.Now()
	if err := unix.Sysinfo(&info); err != nil {
		t.Fatal(err)
	}
	if want := time.Duration(info.Uptime) * time.Second; want < before-time.Second || want > clock.Now()+time.Second {
		t.Errorf("got an uptime of %v, want the kernel's %v", before, want)
	}
}
