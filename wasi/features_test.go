package wasi

import (
	"bytes"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/manykv/manykv/internal/testkit"
)

// moduleOf returns a core module of these sections.
func moduleOf(sections ...[]byte) []byte {
	return append([]byte(corePreamble), slices.Concat(sections...)...)
}

// executing returns a module with a memory, whose function "f" has this code.
func executing(code ...byte) []byte {
	m := moduleWriter{memory: true}
	m.export("f", coreFunc, m.define(m.typeOf(nil, nil), body(code)))
	return m.bytes()
}

// unsupportedModules returns valid modules, by the feature for which the host refuses them.
func unsupportedModules() map[feature][][]byte {
	only := func(id byte, body ...byte) []byte { return moduleOf(section(id, body)) }
	empty := section(coreTypeSection, []byte{1, formFunc, 0, 0})
	const zero = opI32Const
	return map[feature][][]byte{
		featureExceptions: {
			executing(0x1f, formEmpty, 0, opEnd),    // try_table
			executing(0x06, formEmpty, 0x19, opEnd), // try and catch_all, which older compilers emit
			moduleOf(empty, section(coreTagSection, []byte{1, 0, 0})),
			moduleOf(empty, section(coreImportSection, vector(entry("env", "tag", coreTag, 0, 0)))),
		},
		featureTailCalls: {executing(0x12, 0), executing(0xd0, 0, 0x15, 0)},
		featureGC: {
			only(coreTypeSection, 1, 0x5f, 0),                                             // a struct
			only(coreTypeSection, 1, 0x4e, 1, 0x5e, i32, 0),                               // an array in a recursive group
			only(coreTypeSection, 3, formFunc, 0, 0, formFunc, 1, formRef, 0, 0, 0x5f, 0), // after a typed reference
			only(coreTypeSection, 1, formFunc, 1, 0x6e, 0),                                // anyref
			executing(zero, 0, 0xfb, 28, opDrop),                                          // ref.i31
			executing(opBlock, formRefNull, 0x6e, opUnreachable, opEnd, opDrop),
		},
		featureTypedReferences: {
			executing(0xd0, 0, 0x14, 0), // call_ref
			only(coreTableSection, 1, formEmpty, 0, formFuncRef, 0, 1, 0xd0, formFuncRef, opEnd),
		},
		featureMemory64: {
			only(coreMemorySection, 1, 0x04, 1),
			only(coreTableSection, 1, formFuncRef, 0x04, 1),
			foreign("memory", coreMemory, 0x05, 1, 2),
		},
		featureMultiMemory: {
			only(coreMemorySection, 2, 0, 1, 0, 1),
			append(foreign("memory", coreMemory, 0, 1), section(coreMemorySection, []byte{1, 0, 1})...),
			executing(zero, 0, 0x28, 0x42, 0, 0, opDrop), // i32.load from memory 0
		},
		featureThreads:         {only(coreMemorySection, 1, 0x03, 1, 1), executing(0xfe, 3, 0)},
		featurePageSizes:       {only(coreMemorySection, 1, 0x08, 1, 0)},
		featureRelaxedSIMD:     {executing(opUnreachable, 0xfd, 0x80, 2, opDrop)},
		featureWideArithmetic:  {executing(opUnreachable, opBulk, 19, opDrop, opDrop)},
		featureStackSwitching:  {only(coreTypeSection, 2, formFunc, 0, 0, 0x5d, 0)},
		featureGlobalConstants: {only(coreGlobalSection, 2, i32, 0, zero, 1, opEnd, i32, 0, opGlobalGet, 0, opEnd)},
		featurePaddedOpcodes:   {executing(opUnreachable, opBulk, 0x80, 0, opDrop)},
	}
}

// A valid module that cannot run is told which feature it uses, and where it can run.
func TestUnsupportedFeatures(t *testing.T) {
	h := openHost(t, Config{})
	for want, modules := range unsupportedModules() {
		for i, module := range modules {
			for _, binary := range [][]byte{module, componentOf(section(sectionModule, module))} {
				_, err := h.Compile(t.Context(), binary)
				if !errors.Is(err, want) || strings.Contains(err.Error(), "valid") || !strings.Contains(err.Error(), "wasmtime") {
					t.Errorf("%s, module %d: %v", string(want), i, err)
				}
			}
		}
	}
}

// Only invalid modules are called invalid.
func TestLimitsAndInvalidModules(t *testing.T) {
	h := openHost(t, Config{MemoryBytes: pageBytes})
	const limit, invalid = "wasi: the guest exceeds a limit of manykv: ", "wasi: not a valid module: "
	var locals, load moduleWriter
	load.define(load.typeOf(nil, oneWord), body([]byte{opI32Const, 0, 0x28, 2, 0}))
	locals.define(locals.typeOf(nil, nil), append(appendU32([]byte{1}, maxLocals+1), i32, opEnd))
	for what, c := range map[string]struct {
		module []byte
		says   string
	}{
		"tables":                  {moduleOf(section(coreTableSection, []byte{maxTables + 1}, bytes.Repeat([]byte{formFuncRef, 0, 0}, maxTables+1))), limit + "17 tables"},
		"elements":                {moduleOf(section(coreTableSection, []byte{1, formFuncRef, 0}, appendU32(nil, maxElements+1))), limit + "a table of"},
		"locals":                  {locals.bytes(), limit + "a function of 50001 locals"},
		"memory":                  {moduleOf(section(coreMemorySection, []byte{1, 0, 2})), "wasi: the guest needs more memory than allowed"},
		"no such opcode":          {executing(0x27), invalid},
		"no such vector opcode":   {executing(0xfd, 0x80, 4), invalid},
		"an added global":         {moduleOf(section(coreExportSection, vector(named("g", coreGlobal, 0)))), invalid},
		"an added memory":         {moduleOf(section(coreExportSection, vector(named("m", coreMemory, 0)))), invalid},
		"data without a memory":   {moduleOf(section(coreDataSection, []byte{1, 0, opI32Const, 0, opEnd, 0})), invalid},
		"a load without a memory": {load.bytes(), invalid},
		"a missing operand":       {executing(opDrop), invalid},
		"an opcode as a number":   {executing(opI32Const, 0x1f), invalid},
		"a cut memory section":    {moduleOf(section(coreMemorySection, []byte{2, 0, 1})), invalid},
	} {
		if _, err := h.Compile(t.Context(), c.module); err == nil || !strings.HasPrefix(err.Error(), c.says) {
			t.Errorf("%s: %v, want %q", what, err, c.says)
		}
	}
}

// extendedConstant is a module whose global "g" is 6 * 7.
func extendedConstant() []byte {
	return moduleOf(section(coreGlobalSection, []byte{1, i32, 0, opI32Const, 6, opI32Const, 7, 0x6c, opEnd}),
		section(coreExportSection, vector(named("g", coreGlobal, 0))))
}

func TestExtendedConstants(t *testing.T) {
	h := openHost(t, Config{})
	in, err := compile(t, h, extendedConstant()).Instantiate(t.Context(), Process{})
	testkit.Must(t, err)
	defer func() { testkit.Must(t, in.Close(t.Context())) }()
	if got := in.module.ExportedGlobal("g").Get(); got != 42 {
		t.Errorf("got %d, want 42", got)
	}
	added := moduleOf(section(coreMemorySection, []byte{1, 0, 1}), section(coreDataSection, []byte{1, 0, opGlobalGet, 1, opEnd, 0}))
	if _, err := h.Compile(t.Context(), added); err == nil {
		t.Error("a constant may read a global that the host has added")
	}
}
