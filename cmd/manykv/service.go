package main

import (
	"context"
	"log/slog"
	"os"
	"os/signal"
	"sync/atomic"
	"syscall"
)

// SIGHUP has two meanings. The system sends it when the terminal is closed: unless started by
// nohup, a command then ends as on SIGTERM, without leaving partial files or child processes.
// Operators send it to make a server reload its certificates, which it does unless its
// terminal is gone.

// service is a command that runs until a signal.
type service struct {
	renew atomic.Pointer[func()] // called on SIGHUP; nil: SIGHUP ends the command
}

// hangups handles SIGHUP until the process ends, because a closing terminal may cause
// several. It returns a context that is cancelled when the command must end.
func (s *service) hangups(ctx context.Context) context.Context {
	staying := signal.Ignored(syscall.SIGHUP) // nohup
	attended := hasTerminal()
	received := make(chan os.Signal, 1)
	signal.Notify(received, syscall.SIGHUP)
	ctx, end := context.WithCancelCause(ctx)
	go func() {
		for range received {
			renew := s.renew.Load()
			switch {
			case renew != nil && (staying || !attended || hasTerminal()):
				(*renew)()
			case !staying:
				end(interruption(syscall.SIGHUP))
			}
		}
	}()
	return ctx
}

// hasTerminal reports whether the process has an open controlling terminal.
func hasTerminal() bool {
	terminal, err := os.OpenFile("/dev/tty", os.O_RDONLY|syscall.O_NOCTTY, 0)
	return err == nil && terminal.Close() == nil
}

// serves makes SIGHUP reload certificates with renew from now on. The certificate store logs whether they
// have changed.
func (s *service) serves(logger *slog.Logger, renew func() error) {
	s.renew.Store(new(func() {
		if err := renew(); err != nil {
			logger.Warn("could not reload all certificate and key files", "error", err)
		}
	}))
}
