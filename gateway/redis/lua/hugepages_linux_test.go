package lua

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"unsafe"

	"github.com/manykv/manykv/internal/testkit"
)

func TestInstancesAvoidHugePages(t *testing.T) {
	if _, err := os.Stat("/sys/kernel/mm/transparent_hugepage"); err != nil {
		t.Skip("the kernel has no huge pages")
	}
	in, err := instances().get(t.Context())
	testkit.Must(t, err)
	defer instances().put(in, true)
	address := uintptr(unsafe.Pointer(&in.memory.all[0]))

	smaps, err := os.ReadFile("/proc/self/smaps")
	testkit.Must(t, err)
	found := false
	for line := range strings.Lines(string(smaps)) {
		var from, to uintptr
		if _, err := fmt.Sscanf(line, "%x-%x ", &from, &to); err == nil {
			found = from <= address && address < to
		}
		if found && strings.HasPrefix(line, "VmFlags:") {
			if !slices.Contains(strings.Fields(line), "nh") {
				t.Errorf("got %q, want the flag nh", line)
			}
			return
		}
	}
	t.Fatalf("no mapping has the address %#x", address)
}
