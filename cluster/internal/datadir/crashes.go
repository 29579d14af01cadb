package datadir

import (
	"os"
	"strconv"
)

// CountStart returns how many processes in a row have ended without calling ForgetCrashes, and adds
// this one. The number is only a hint, so it is not synced, and an unreadable one counts as 0.
func (d *Dir) CountStart() (crashes int, err error) {
	text, _ := os.ReadFile(d.Path(crashFile))
	crashes, _ = strconv.Atoi(string(text))
	return crashes, os.WriteFile(d.Path(crashFile), []byte(strconv.Itoa(crashes+1)), 0o600)
}

// ForgetCrashes records that this process has run for long enough, or is stopping in good order.
func (d *Dir) ForgetCrashes() error { return os.RemoveAll(d.Path(crashFile)) }
