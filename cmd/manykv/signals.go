package main

import (
	"context"
	"errors"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"
)

// A signal cancels the command's context, so that the command can clean up. Then the process dies of that signal:
//
//   - always after SIGINT, because a shell continues its script if the command exits, whatever the code;
//   - after SIGTERM and SIGHUP only if they have cut the work short. They are the normal end of a service, whose exit
//     code says whether it has stopped cleanly. systemd would take death by these signals for success.

// deliveryWait bounds the wait for the process's own signal, which another thread may receive.
const deliveryWait = 5 * time.Second

// interruption is the cause of a context that a signal has cancelled.
type interruption syscall.Signal

func (i interruption) Error() string { return syscall.Signal(i).String() + " signal received" }

func (interruption) Is(target error) bool { return target == context.Canceled }

// exitCode returns the code that shells report for a process that has died of the signal.
func (i interruption) exitCode() int { return 128 + int(i) }

// handleSignals returns a context that SIGINT and SIGTERM cancel; a second signal ends the process at once. finish
// takes the command's context and exit code. It returns that code, unless the process dies of a signal.
func handleSignals() (_ context.Context, finish func(ctx context.Context, code int) int) {
	ignored := signal.Ignored(syscall.SIGINT) // as in a script's background job
	received := make(chan os.Signal, 1)
	signal.Notify(received, syscall.SIGINT, syscall.SIGTERM)
	stop := sync.OnceFunc(func() { signal.Stop(received) })
	ctx, cancel := context.WithCancelCause(context.Background())
	var receiver sync.WaitGroup
	receiver.Go(func() {
		if s, ok := (<-received).(syscall.Signal); ok {
			stop()
			cancel(interruption(s))
		}
	})
	return ctx, func(ctx context.Context, code int) int {
		// The command may have ended before its signal was handled, because Ctrl-C has also closed its pipe.
		stop()
		close(received)
		receiver.Wait()
		by, interrupted := errors.AsType[interruption](context.Cause(ctx))
		switch {
		case !interrupted, os.Getpid() == 1: // a container's first process cannot die of its own signal
		case by == interruption(syscall.SIGINT):
			if !ignored {
				by.raise()
			}
		case code == by.exitCode():
			by.raise()
		}
		return code
	}
}

// raise ends the process by the signal. It returns on Windows, where processes cannot send signals.
func (i interruption) raise() {
	signal.Reset(syscall.Signal(i))
	if self, err := os.FindProcess(os.Getpid()); err == nil && self.Signal(syscall.Signal(i)) == nil {
		time.Sleep(deliveryWait)
	}
}
