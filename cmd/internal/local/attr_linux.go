package local

import "syscall"

// childAttr makes the kernel kill the child when its parent ends. It also puts the child into its
// own process group, so that Ctrl-C reaches only the parent, which then stops it.
func childAttr() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
}
