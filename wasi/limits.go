package wasi

import (
	"fmt"
	"slices"

	"github.com/manykv/manykv/internal/bytesize"
)

// limitReporter passes each limit that an instance reaches to Process.LimitReached, once.
type limitReporter struct {
	to       func(limit, setting string) // may be nil
	reported []string
}

func (l *limitReporter) reached(limit, setting string) {
	if l.to != nil && !slices.Contains(l.reported, limit) {
		l.reported = append(l.reported, limit)
		l.to(limit, setting)
	}
}

// wazero does not tell the host when it refuses to grow a memory. The memory's size does not show it either, because
// one large allocation can fail while the memory is small. So the rewriter (interrupt.go) adds a global variable, and
// this after each memory.grow:
//
//	refused = refused | result
//
// The result of a refusal is -1, and no other has the sign bit.

// refusedName is the name of the variable's export.
const refusedName = "manykv:refused"

// noteGrowth returns the code that follows memory.grow. It uses the global scratch to copy the result.
func noteGrowth(scratch, refused uint32) []byte {
	code := appendU32([]byte{opGlobalSet}, scratch)
	for _, global := range []uint32{scratch, scratch, refused} {
		code = appendU32(append(code, opGlobalGet), global)
	}
	return appendU32(append(code, opI32Or, opGlobalSet), refused)
}

// checkMemoryLimit reports the memory limit if the guest has reached it, and adds that to the error of a call.
func (in *Instance) checkMemoryLimit(err error) error {
	if int32(in.refused.Get()) >= 0 {
		return err
	}
	maxBytes := in.guest.host.cfg.MemoryBytes
	if pages, declared := in.memory.Definition().Max(); declared && int64(pages) < maxBytes/pageBytes {
		return err // the guest's own maximum is lower
	}
	limit := bytesize.Rough(maxBytes) + " of memory for an instance"
	in.limits.reached(limit, "MemoryBytes")
	if err == nil {
		return nil
	}
	return fmt.Errorf("after the limit of %s was reached, %w", limit, err)
}
