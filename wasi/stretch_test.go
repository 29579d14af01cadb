package wasi

import (
	"bytes"
	"context"
	"slices"
	"testing"

	"github.com/manykv/manykv/kv"
)

// Code for guests that count their steps.
var (
	// step adds 1 to the word at address 0.
	step = []byte{opI32Const, 0, opI32Const, 0, 0x28, 2, 0, opI32Const, 1, 0x6a, 0x36, 2, 0}
	// no and yes push a condition.
	no, yes = []byte{opI32Const, 0}, []byte{opI32Const, 1}
)

const stepInstructions = 6

func steps(n int) []byte { return bytes.Repeat(step, n) }

func enclosed(op byte, code ...[]byte) []byte {
	return slices.Concat([]byte{op, formEmpty}, slices.Concat(code...), []byte{opEnd})
}

// endless is a loop around code.
func endless(code ...[]byte) []byte {
	return enclosed(opLoop, slices.Concat(code...), []byte{opBranch, 0})
}

// interruptNow is a call of `open`, which stepsUntilStopped uses to interrupt the guest.
var interruptNow = []byte{opI32Const, 0, opI32Const, 0, opI32Const, 16, opCall, 0}

// stepsUntilStopped runs code in function 1, whose parameter is 10,000, and returns the number of its steps. An
// interrupted guest stops when it returns to Go, so this also measures how long it can delay the garbage collector.
func stepsUntilStopped(t *testing.T, h *Host, code ...[]byte) int {
	t.Helper()
	var m moduleWriter
	m.importFunc(draft2.module("store"), "open", m.typeOf(words(3), nil))
	m.export("run", coreFunc, m.define(m.typeOf(oneWord, nil), body(slices.Concat(code...))))
	m.define(m.typeOf(nil, nil), body(steps(10))) // function 2
	m.export(reallocName, coreFunc, m.define(m.typeOf(reallocParams, oneWord), body([]byte{opI32Const, 32})))
	m.memory = true
	m.export(memoryName, coreMemory, 0)
	var in *Instance
	in = instantiate(t, compile(t, h, m.bytes()), Process{Open: func(context.Context, string) (Grant, error) {
		in.interrupt.Set(interrupted)
		return Grant{}, kv.ErrAccessDenied
	}})
	if _, err := in.run(t.Context(), in.module.ExportedFunction("run"), 10_000); err == nil {
		t.Error("the guest was not stopped")
	}
	memory, ok := in.memory.Read(0, 4)
	if !ok {
		t.Fatal("the guest has no memory")
	}
	return int(word(memory, 0))
}

// However a guest's code is arranged, it does a limited amount of work between two returns to Go.
func TestWorkBetweenChecksIsBounded(t *testing.T) {
	h := openHost(t, Config{})
	const short, times = maxStretch / stepInstructions / 2, 100
	repeated := func(code ...[]byte) []byte { return endless(bytes.Repeat(slices.Concat(code...), times)) }
	for name, code := range map[string][]byte{
		"a long body":   endless(steps(short * times)),
		"then":          repeated(yes, enclosed(opIf, steps(short), []byte{opElse})),
		"else":          repeated(no, enclosed(opIf, []byte{opElse}, steps(short))),
		"a skipped if":  repeated(steps(short), no, enclosed(opIf, []byte{opReturn})),
		"before else":   repeated(steps(short), no, enclosed(opIf, []byte{opReturn, opElse})),
		"br":            repeated(enclosed(opBlock, steps(short), []byte{opBranch, 0})),
		"br_if":         repeated(enclosed(opBlock, steps(short), yes, []byte{opBranchIf, 0, opUnreachable})),
		"a table entry": repeated(enclosed(opBlock, steps(short), no, []byte{opBranchTable, 1, 0, 1})),
		"its default":   repeated(enclosed(opBlock, steps(short), yes, []byte{opBranchTable, 1, 1, 0})),
		"out of a loop": repeated(enclosed(opBlock, enclosed(opLoop, steps(short), []byte{opBranch, 1}))),
		"calls":         repeated(steps(short), []byte{opCall, 2}),
	} {
		// A turn can include the end of a callee and a stretch of its caller.
		const maxSteps = 2 * turnsBetween * maxStretch / stepInstructions
		if got := stepsUntilStopped(t, h, interruptNow, code); got == 0 || got > maxSteps {
			t.Errorf("%s: %d steps, want 1 to %d", name, got, maxSteps)
		}
	}
}

// A guest also returns to Go while it descends into deep calls, and while it returns from them through long code.
func TestDeepCallsAreChecked(t *testing.T) {
	h := openHost(t, Config{})
	deeper := []byte{opLocalGet, 0, opI32Const, 1, opI32Sub, opCall, 1}
	isFirst := append(appendS32([]byte{opLocalGet, 0, opI32Const}, 10_000), 0x46) // i32.eq
	if got := stepsUntilStopped(t, h, isFirst, enclosed(opIf, interruptNow), step, deeper); got > turnsBetween {
		t.Errorf("%d calls, want at most %d", got, turnsBetween)
	}
	const maxSteps = 2 * turnsBetween * maxStretch / stepInstructions
	unwinding := slices.Concat([]byte{opLocalGet, 0}, enclosed(opIf, deeper, []byte{opElse}, interruptNow), steps(200))
	if got := stepsUntilStopped(t, h, unwinding); got > maxSteps {
		t.Errorf("%d steps while returning, want at most %d", got, maxSteps)
	}
}

// Instructions that fill or copy memory count by their size.
func TestBulkInstructionsAreWeighed(t *testing.T) {
	h := openHost(t, Config{})
	const size = 16 << 10
	operands := appendS32([]byte{opI32Const, 60, opI32Const, 61, opI32Const}, size)
	for name, op := range map[string][]byte{"memory.fill": {opBulk, 11, 0}, "memory.copy": {opBulk, 10, 0, 0}} {
		const maxSteps = 2 * (turnsBetween<<turnShift/size + 1)
		if got := stepsUntilStopped(t, h, interruptNow, endless(step, operands, op)); got == 0 || got > maxSteps {
			t.Errorf("%s ran %d times, want 1 to %d", name, got, maxSteps)
		}
	}
}

// Code that does not run does not make its loop return to Go more often. An interpreter is such a loop.
func TestUnusedCodeIsNotCounted(t *testing.T) {
	h := openHost(t, Config{})
	small := stepsUntilStopped(t, h, interruptNow, endless(step))
	large := stepsUntilStopped(t, h, interruptNow, endless(step, no, enclosed(opIf, steps(2000))))
	if small < turnsBetween/2 || large != small {
		t.Errorf("%d iterations with unused code and %d without, want the same, about %d", large, small, turnsBetween)
	}
}
