//go:build unix

package openfiles

import "syscall"

// processLimit returns the soft limit, which Go raises to the hard one when the process starts.
func processLimit() int {
	var limit syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit) != nil {
		return unlimited
	}
	return int(min(limit.Cur, unlimited))
}
