//go:build linux

package testbed

import (
	"fmt"

	"github.com/prometheus/procfs"
)

// notableSteal is the share of stolen CPU time above which a run reports it.
const notableSteal = 0.1

// CPUTime is the machine's CPU seconds since boot, and how many of them a hypervisor gave to other machines. A run
// needs nearly two cores, so it may miss its time limits while much is stolen.
type CPUTime struct{ total, stolen float64 }

// CPUTimeNow returns zero on systems that do not report it.
func CPUTimeNow() CPUTime {
	fs, err := procfs.NewDefaultFS()
	if err != nil {
		return CPUTime{}
	}
	stat, err := fs.Stat()
	if err != nil {
		return CPUTime{}
	}
	c := stat.CPUTotal
	return CPUTime{total: c.User + c.Nice + c.System + c.Idle + c.Iowait + c.IRQ + c.SoftIRQ + c.Steal, stolen: c.Steal}
}

// StealSince returns a remark to append to a message, or "" if little has been stolen since before.
func (now CPUTime) StealSince(before CPUTime) string {
	total, stolen := now.total-before.total, now.stolen-before.stolen
	if total <= 0 || stolen < notableSteal*total {
		return ""
	}
	return fmt.Sprintf(" (other virtual machines took %.0f %% of the CPU time)", 100*stolen/total)
}
