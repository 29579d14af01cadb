package main

import (
	"context"
	"os"
	"os/signal"
	"runtime"
	"runtime/debug"
	"syscall"

	"github.com/manykv/manykv/internal/kube"
	"github.com/manykv/manykv/internal/terminal"
)

func main() {
	if len(os.Args) > 1 && os.Args[1] == "server" { // first, because it executes the program again, which could lose a signal
		coarseTimers()
	}
	runtime.UnlockOSThread()
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	context.AfterFunc(ctx, stop) // a second signal ends the process at once
	p := program{
		cli:     &cli{Terminal: terminal.Standard(), lookupEnv: os.LookupEnv, setMemoryLimit: debug.SetMemoryLimit},
		account: kube.AccountDir,
		windows: runtime.GOOS == "windows",
	}
	p.conn.packagedFile = packagedFile
	os.Exit(p.run(p.hangups(ctx), os.Args[1:]))
}
