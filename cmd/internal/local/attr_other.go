//go:build unix && !linux

package local

import "syscall"

// childAttr puts the child into its own process group, so that Ctrl-C reaches only the parent,
// which then stops it. Without Pdeathsig, children outlive a killed parent.
func childAttr() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }
