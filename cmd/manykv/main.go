package main

import (
	"os"
	"runtime"
	"runtime/debug"

	"github.com/manykv/manykv/internal/host/kube"
	"github.com/manykv/manykv/internal/terminal"
)

func main() {
	if len(os.Args) > 1 && os.Args[1] == "server" { // first, because it executes the program again, which could lose a signal
		coarseTimers()
	}
	runtime.UnlockOSThread()
	ctx, finish := handleSignals()
	p := program{
		cli:     &cli{Terminal: terminal.Standard(), lookupEnv: os.LookupEnv, setMemoryLimit: debug.SetMemoryLimit},
		account: kube.AccountDir,
		windows: runtime.GOOS == "windows",
	}
	p.conn.packagedFile = packagedFile
	ctx = p.hangups(ctx)
	os.Exit(finish(ctx, p.run(ctx, os.Args[1:])))
}
