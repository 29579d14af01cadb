//go:build crashpoints

package failpoint

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
)

// Enabled reports whether this build has crash points.
const Enabled = true

// variable is the environment variable that arms a point, as "name" or "name:n".
const variable = "MANYKV_CRASH"

var (
	armed, nth = parse(os.Getenv(variable))
	passed     atomic.Int64 // times the armed point was passed
)

func parse(value string) (name string, n int64) {
	name, count, found := strings.Cut(value, ":")
	if !found {
		return name, 1
	}
	n, err := strconv.ParseInt(count, 10, 64)
	if err != nil || n < 1 {
		panic(fmt.Sprintf("failpoint: %s=%q, want name or name:n with n of 1 or more", variable, value))
	}
	return name, n
}

// Point kills the process if this point is armed and was passed often enough.
func Point(name string) {
	if armed == "" || name != armed || passed.Add(1) != nth {
		return
	}
	if err := syscall.Kill(os.Getpid(), syscall.SIGKILL); err != nil {
		panic(err)
	}
	select {} // until the signal arrives
}
