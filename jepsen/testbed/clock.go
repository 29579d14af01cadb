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

// A program can be built with clocks that are wrong. Its wall clock is ahead by the nanoseconds in the file named
// by MANYKV_CLOCK_FILE, and follows changes of the file with a short delay. Its monotonic clock runs faster than the
// machine's, by MANYKV_CLOCK_FAST 1024ths. (libfaketime cannot do this: Go reads the clocks through the vDSO.)
// manykv's own code stays unchanged: a patched Go runtime adds variables to the vDSO's results, and an extra file in
// the program sets them.

const (
	// clockVariables is the file with the variables that are added to the runtime.
	clockVariables = `package runtime

import _ "unsafe"

// wallAhead is by how many seconds the wall clock is ahead.
//
//go:linkname wallAhead
var wallAhead int64

// monoFast is by how many 1024ths the monotonic clock has been fast since it read monoBase nanoseconds.
//
//go:linkname monoFast
var monoFast int64

//go:linkname monoBase
var monoBase int64
`
	// clockSetter is the program's file that sets them.
	clockSetter = `package main

import (
	"os"
	"strconv"
	"sync/atomic"
	"syscall"
	"time"
	"unsafe"
)

//go:linkname wallAhead runtime.wallAhead
var wallAhead int64

//go:linkname monoFast runtime.monoFast
var monoFast int64

//go:linkname monoBase runtime.monoBase
var monoBase int64

func init() {
	if fast, err := strconv.ParseInt(os.Getenv("MANYKV_CLOCK_FAST"), 10, 64); err == nil {
		const monotonic = 1
		var now syscall.Timespec
		syscall.RawSyscall(syscall.SYS_CLOCK_GETTIME, monotonic, uintptr(unsafe.Pointer(&now)), 0)
		atomic.StoreInt64(&monoBase, now.Nano()) // first, or the clock would go back once
		atomic.StoreInt64(&monoFast, fast)
	}
	name := os.Getenv("MANYKV_CLOCK_FILE")
	if name == "" {
		return
	}
	set := func() {
		text, err := os.ReadFile(name)
		if err != nil {
			return
		}
		if ns, err := strconv.ParseInt(string(text), 10, 64); err == nil {
			atomic.StoreInt64(&wallAhead, ns/int64(time.Second))
		}
	}
	set()
	go func() {
		for {
			time.Sleep(20 * time.Millisecond)
			set()
		}
	}()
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
	{"src/runtime/time_linux_amd64.s", "ADDQ	DX, CX", faster("CX", "DI")},
	{"src/runtime/sys_linux_amd64.s", "// return nsec in AX\n	IMULQ	$1000000000, AX\n	ADDQ	DX, AX", faster("AX", "CX")},
}

// faster returns code that adds the time gained by a fast clock to a register.
func faster(now, spare string) string {
	return strings.NewReplacer("NOW", now, "SPARE", spare).Replace(`MOVQ	runtime·monoFast(SB), DX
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
	return patchRuntime(goroot, append(monotonicClock, wallClock("runtime·wallAhead(SB)")), overlay.Files{
		filepath.Join(goroot, "src/runtime/wrongclocks.go"): clockVariables,
		filepath.Join(root, "cmd/manykv/wrongclocks.go"):    clockSetter,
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
