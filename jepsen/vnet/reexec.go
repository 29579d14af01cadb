//go:build linux

package vnet

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"syscall"

	"golang.org/x/sys/unix"
)

// reexecEnv marks a child process of Reexec.
const reexecEnv = "MANYKV_VNET_CHILD"

// Apart reports whether this process is a child of Reexec.
func Apart() bool { return os.Getenv(reexecEnv) != "" }

// Reexec runs this program again, with the same arguments, in a network namespace of its
// own, so that a Network's endpoint Here is separate from the machine's network. In the child
// it returns true immediately. In the parent it forwards signals, and returns the child's exit
// code when the child has ended.
func Reexec() (child bool, code int, err error) {
	if Apart() {
		return true, 0, errors.Join(os.Unsetenv(reexecEnv), loopbackUp())
	}
	if err := possible(); err != nil {
		return false, 1, err
	}
	return runChild(&syscall.SysProcAttr{Cloneflags: unix.CLONE_NEWNET})
}

// ReexecWithOwnMounts is like Reexec, but the child has a private mount namespace instead, so its mounts end with it.
func ReexecWithOwnMounts() (child bool, code int, err error) {
	if Apart() {
		return true, 0, os.Unsetenv(reexecEnv)
	}
	if os.Geteuid() != 0 {
		return false, 1, errors.New("vnet: mount namespaces need root")
	}
	return runChild(&syscall.SysProcAttr{Unshareflags: unix.CLONE_NEWNS}) // unlike Cloneflags, this makes mounts private
}

// runChild is the parent's part of Reexec.
func runChild(attr *syscall.SysProcAttr) (child bool, code int, err error) {
	runtime.LockOSThread() // the child dies with this thread
	defer runtime.UnlockOSThread()
	cmd := exec.Command("/proc/self/exe", os.Args[1:]...)
	cmd.Args[0] = os.Args[0]
	cmd.Env = append(os.Environ(), reexecEnv+"=1")
	cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, os.Stdout, os.Stderr
	// A group of its own: a terminal's Ctrl-C reaches it once, by us.
	attr.Pdeathsig, attr.Setpgid = syscall.SIGKILL, true
	cmd.SysProcAttr = attr
	signals := make(chan os.Signal, 8)
	signal.Notify(signals, syscall.SIGINT, syscall.SIGTERM, syscall.SIGQUIT, syscall.SIGHUP)
	defer signal.Stop(signals)
	if err := cmd.Start(); err != nil {
		return false, 1, fmt.Errorf("vnet: run in a namespace of its own: %w", err)
	}
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }()
	for {
		select {
		case s := <-signals:
			_ = cmd.Process.Signal(s) // it may have ended
		case err := <-ended:
			if exit, ok := errors.AsType[*exec.ExitError](err); ok {
				return false, max(exit.ExitCode(), 1), nil // ExitCode is -1 if a signal killed the child
			}
			return false, 0, err
		}
	}
}

// possible returns an error if this process cannot create a network.
func possible() error {
	if os.Geteuid() != 0 {
		return errors.New("vnet: network namespaces need root")
	}
	if _, err := os.Stat(tunDevice); err != nil {
		return fmt.Errorf("vnet: %w: links are TUN devices", err)
	}
	return nil
}
