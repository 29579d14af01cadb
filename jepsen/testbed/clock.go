//go:build linux

package testbed

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/manykv/manykv/jepsen/overlay"
)

// A program can be built with clocks that are wrong. The file named by MANYKV_CLOCK_FILE has up to five numbers, whose
// changes the program follows with a short delay. Times are in nanoseconds:
//
//	how far the wall clock is ahead · how far the uptime is ahead · the number of the boot ·
//	the start of the next sleep, by the machine's monotonic clock · the length of that sleep
//
// The program's monotonic clock stands still during a sleep. Otherwise it runs faster than the machine's, by
// MANYKV_CLOCK_FAST 1024ths. (libfaketime cannot do this: Go reads the clocks through the vDSO.) manykv's own code stays
// unchanged: a patched Go runtime applies variables to the vDSO's results, and extra files in the program set and read them.

const (
	// clockVariables declares the variables, which belong to the runtime.
	clockVariables = `
// wallAhead is by how many seconds the wall clock is ahead.
//
//go:linkname wallAhead runtime.wallAhead
var wallAhead int64

//go:linkname uptimeAhead runtime.uptimeAhead
var uptimeAhead int64

//go:linkname bootNumber runtime.bootNumber
var bootNumber int64

// monoFast is by how many 1024ths the monotonic clock has been fast since it read monoBase nanoseconds.
//
//go:linkname monoFast runtime.monoFast
var monoFast int64

//go:linkname monoBase runtime.monoBase
var monoBase int64

// The monotonic clock is max(min(machine's - sleptBefore, sleepsAt), machine's - sleptAfter).
//
//go:linkname sleptBefore runtime.sleptBefore
var sleptBefore int64

//go:linkname sleepsAt runtime.sleepsAt
var sleepsAt int64

//go:linkname sleptAfter runtime.sleptAfter
var sleptAfter int64
`
	// clockOwner is the file that adds them to the runtime.
	clockOwner = `package runtime

import _ "unsafe"
` + clockVariables

	// clockSetter is the program's file that sets them.
	clockSetter = `package main

import (
	"fmt"
	"os"
	"strconv"
	"sync/atomic"
	"syscall"
	"time"
	"unsafe"
)
` + clockVariables + `
func machineClock() int64 {
	const monotonic = 1
	var now syscall.Timespec
	syscall.RawSyscall(syscall.SYS_CLOCK_GETTIME, monotonic, uintptr(unsafe.Pointer(&now)), 0)
	return now.Nano()
}

func readClockFile(name string) {
	text, err := os.ReadFile(name)
	if err != nil {
		return
	}
	var wall, uptime, boot, sleepFrom, sleepFor int64
	fmt.Sscan(string(text), &wall, &uptime, &boot, &sleepFrom, &sleepFor)
	atomic.StoreInt64(&bootNumber, boot)
	atomic.StoreInt64(&uptimeAhead, uptime)
	atomic.StoreInt64(&wallAhead, wall/int64(time.Second))

	// In this order, and before the sleep, no store changes what the clock shows.
	if sleepFrom-sleptBefore != sleepsAt && sleepFrom > machineClock()+int64(100*time.Millisecond) {
		atomic.StoreInt64(&sleptBefore, sleptAfter)
		atomic.StoreInt64(&sleepsAt, sleepFrom-sleptBefore)
		atomic.StoreInt64(&sleptAfter, sleptBefore+sleepFor)
	}
}

func init() {
	if fast, err := strconv.ParseInt(os.Getenv("MANYKV_CLOCK_FAST"), 10, 64); err == nil {
		atomic.StoreInt64(&monoBase, machineClock()) // first, or the clock would go back once
		atomic.StoreInt64(&monoFast, fast)
	}
	name := os.Getenv("MANYKV_CLOCK_FILE")
	if name == "" {
		return
	}
	readClockFile(name)
	go func() {
		for {
			time.Sleep(20 * time.Millisecond)
			readClockFile(name)
		}
	}()
}
`

	// uptimeReader is the file of package uptime that applies them.
	uptimeReader = `package uptime

import (
	"sync/atomic"
	"time"
	_ "unsafe"
)
` + clockVariables + `
func init() {
	machine := system()
	system = func() Clock {
		return Clock{
			Boot: machine.Boot + 2*uint64(atomic.LoadInt64(&bootNumber)),
			Now:  func() time.Duration { return machine.Now() + time.Duration(atomic.LoadInt64(&uptimeAhead)) },
		}
	}
}
`
)

// patch inserts text after another one, which must occur exactly once in a file of Go's runtime.
type patch struct{ file, after, add string }

// wallClock makes the runtime add an operand to the seconds of the wall clock.
func wallClock(operand string) patch {
	return patch{"src/runtime/time_linux_amd64.s", "MOVQ	16(SP), AX	// realtime sec", "ADDQ	" + operand + ", AX"}
}

// monotonicClock are the two places where the runtime has the monotonic clock's nanoseconds in a register. Both have DX
// and another one to spare.
var monotonicClock = []patch{
	{"src/runtime/time_linux_amd64.s", "ADDQ	DX, CX", adjust("CX", "DI")},
	{"src/runtime/sys_linux_amd64.s", "// return nsec in AX\n	IMULQ	$1000000000, AX\n	ADDQ	DX, AX", adjust("AX", "CX")},
}

// adjust returns code that takes the sleeps off a register, and adds the time gained by a fast clock. It loads the
// variables of a sleep in the opposite order of their stores.
func adjust(now, spare string) string {
	return strings.NewReplacer("NOW", now, "SPARE", spare).Replace(`MOVQ	NOW, SPARE
	SUBQ	runtime·sleptAfter(SB), NOW
	MOVQ	runtime·sleepsAt(SB), DX
	SUBQ	runtime·sleptBefore(SB), SPARE
	CMPQ	SPARE, DX
	CMOVQGT	DX, SPARE
	CMPQ	SPARE, NOW
	CMOVQGT	SPARE, NOW
	MOVQ	runtime·monoFast(SB), DX
	MOVQ	NOW, SPARE
	SUBQ	runtime·monoBase(SB), SPARE
	SHRQ	$10, SPARE
	IMULQ	DX, SPARE
	ADDQ	SPARE, NOW`)
}

// wrongClocks returns the files of a program whose clocks can be wrong.
func wrongClocks(ctx context.Context, root string) (overlay.Files, error) {
	goroot, err := goTool(ctx, "env", "GOROOT")
	if err != nil {
		return nil, err
	}

	// The last file has no effect on a program that does not import its package.
	return patchRuntime(goroot, append(monotonicClock, wallClock("runtime·wallAhead(SB)")), overlay.Files{
		filepath.Join(goroot, "src/runtime/wrongclocks.go"):        clockOwner,
		filepath.Join(root, "cmd/manykv/wrongclocks.go"):           clockSetter,
		filepath.Join(root, "internal/host/uptime/wrongclocks.go"): uptimeReader,
	})
}

// AheadOverlay returns the -overlay list, in dir, for a program whose wall clock is always ahead by the same time.
func AheadOverlay(ctx context.Context, dir string, ahead time.Duration) (string, error) {
	goroot, err := goTool(ctx, "env", "GOROOT")
	if err != nil {
		return "", err
	}
	files, err := patchRuntime(goroot, []patch{wallClock(fmt.Sprintf("$%d", int(ahead.Seconds())))}, overlay.Files{})
	if err != nil {
		return "", err
	}
	return files.Write(dir)
}

// patchRuntime returns the patched files of Go's runtime, together with the extra ones.
func patchRuntime(goroot string, patches []patch, extra overlay.Files) (overlay.Files, error) {
	texts := maps.Clone(extra)
	for _, p := range patches {
		source := filepath.Join(goroot, p.file)
		if texts[source] == "" {
			text, err := os.ReadFile(source)
			if err != nil {
				return nil, err
			}
			texts[source] = string(text)
		}
		if strings.Count(texts[source], p.after) != 1 {
			return nil, fmt.Errorf("%s does not hold %q once: this Go keeps its clock elsewhere", source, p.after)
		}
		texts[source] = strings.Replace(texts[source], p.after, p.after+"\n\t"+p.add, 1)
	}
	return texts, nil
}
