package intake

import (
	"os"
	"runtime"
	"time"
)

// pass returns after the work that is ready now has had a processor.
//
// Gosched alone would not do. Go polls the network only when a processor runs out of goroutines, or for a few sockets every
// 10 ms. The backlog would stay unseen in the kernel, and Raft's messages and health checks would wait in it.
func pass() {
	awaitPoller()
	runtime.Gosched() // the poller readies several goroutines at once, in any order
}

// awaitPoller waits for an event of its own, which the kernel reports after those of all sockets that are ready. It does
// nothing if the process has no file descriptors left, or if the system cannot poll pipes.
func awaitPoller() {
	r, w, err := os.Pipe()
	if err != nil {
		return
	}
	defer func() { _, _ = r.Close(), w.Close() }() // nobody needs the pipe's contents
	raw, err := r.SyscallConn()
	if err != nil || r.SetReadDeadline(time.Time{}) != nil { // only files that can be polled have deadlines
		return
	}
	written := false
	_ = raw.Read(func(uintptr) (done bool) { // an error only ends the wait early
		if written {
			return true
		}
		written = true
		_, err := w.Write([]byte{0})
		return err != nil
	})
}
