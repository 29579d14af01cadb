package wasi

import (
	"errors"
	"fmt"
	"strings"

	"github.com/tetratelabs/wazero/api"
	"github.com/tetratelabs/wazero/experimental"
)

// coreFeatures are the features of WebAssembly that guests may use.
//
// wazero v1.12 has two more switches, which stay off. With tail calls, its amd64 compiler silently corrupts the last
// of seven integer arguments of return_call_indirect. With exceptions, it copies the whole stack for each try_table that
// a guest enters, so recursion takes quadratic memory that Config.MemoryBytes does not count.
const coreFeatures = api.CoreFeaturesV2 | experimental.CoreFeaturesExtendedConst

// otherHost is the advice for every valid guest that this host cannot run.
const otherHost = "use 'manykv wasm plug GUEST.wasm -o FILE' to run it in another host, such as wasmtime"

// feature is a feature of WebAssembly that the host lacks. As an error, it says that a guest uses it.
type feature string

const (
	featureExceptions      feature = "exceptions"
	featureTailCalls       feature = "tail calls"
	featureGC              feature = "garbage collection (WasmGC)"
	featureTypedReferences feature = "typed function references"
	featureMemory64        feature = "64-bit addresses (memory64)"
	featureMultiMemory     feature = "multiple memories"
	featurePageSizes       feature = "custom page sizes"
	featureThreads         feature = "threads"
	featureRelaxedSIMD     feature = "relaxed SIMD"
	featureWideArithmetic  feature = "wide arithmetic"
	featureStackSwitching  feature = "stack switching"
	featureGlobalConstants feature = "constants that read the module's own globals"
	featurePaddedOpcodes   feature = "padded opcodes"
)

func (f feature) Error() string {
	return fmt.Sprintf("the guest uses a WebAssembly feature that manykv does not support: %s; build it without that feature, or %s", string(f), otherHost)
}

// instructionFeature returns the feature of an opcode that the host lacks; "" if it is not an opcode.
func instructionFeature(op byte) feature {
	switch {
	case op >= 0x06 && op <= 0x0a, op == 0x18, op == 0x19, op == 0x1f: // try to throw_ref, delegate, catch_all, try_table
		return featureExceptions
	case op == 0x12, op == 0x13, op == 0x15: // return_call, return_call_indirect, return_call_ref
		return featureTailCalls
	case op == 0x14, op >= 0xd4 && op <= 0xd6: // call_ref, ref.as_non_null to br_on_non_null
		return featureTypedReferences
	case op == 0xd3, op == 0xfb: // ref.eq, and the prefix of the others
		return featureGC
	case op >= 0xe0 && op <= 0xe6: // cont.new to switch
		return featureStackSwitching
	case op == 0xfe:
		return featureThreads
	}
	return ""
}

// typeFeature returns the feature that the first byte of a type needs; "" if the host has it, or if it is not a type.
func typeFeature(form byte) feature {
	switch {
	case form == 0x69, form == 0x74: // exn, noexn
		return featureExceptions
	case form >= 0x6a && form <= 0x6e, form >= 0x71 && form <= 0x73: // array to any, none to nofunc
		return featureGC
	case form >= 0x4e && form <= 0x50, form == 0x5e, form == 0x5f: // definitions: rec, sub final, sub, array, struct
		return featureGC
	case form == 0x5d, form == 0x68, form == 0x75: // the definition of a continuation, cont, nocont
		return featureStackSwitching
	}
	return ""
}

// limitsFeature returns the feature that the flags of a memory's or table's limits need; "" if the host has it.
func limitsFeature(flags byte) feature {
	const shared, wide, pageSize, all = 0x02, 0x04, 0x08, 0x0f
	switch {
	case flags > all:
		return ""
	case flags&wide != 0:
		return featureMemory64
	case flags&shared != 0:
		return featureThreads
	case flags&pageSize != 0:
		return featurePageSizes
	}
	return ""
}

// uses notes a feature, unless it is "". It does not end the reading, since wazero accepts some unused types of
// features that it lacks.
func (r *wasmReader) uses(f feature) {
	if f != "" {
		r.note(f)
	}
}

// exceeds fails because of one of the host's limits.
func (r *wasmReader) exceeds(format string, args ...any) {
	r.note(fmt.Errorf("the guest exceeds a limit of manykv: "+format, args...))
	r.fail(format, args...)
}

// note records why the host may refuse a valid module. Bytes after an error mean nothing, so they are not noted. Newer
// features build on typed references, and are more likely to be what the user has chosen.
func (r *wasmReader) note(unsupported error) {
	if r.err == nil && unsupported != nil && (r.unsupported == nil || errors.Is(r.unsupported, featureTypedReferences)) {
		r.unsupported = unsupported
	}
}

// refusal explains why a core module failed to compile with err. It calls the module invalid only if it finds no
// feature or limit that accounts for the failure.
func refusal(module []byte, err error) error {
	var w rewriter
	_ = w.rewrite(module) // err has the same error, if any
	switch {
	case w.unsupported != nil:
		return w.unsupported
	case strings.Contains(err.Error(), "over limit of"): // wazero has no error value for it
		return fmt.Errorf("the guest needs more memory than allowed: %w", err)
	}
	return fmt.Errorf("not a valid module: %w", err)
}
