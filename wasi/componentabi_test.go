package wasi

import (
	"bytes"
	"slices"
	"strings"
	"testing"
)

// Canonical options.
var (
	utf16Option, latin1Option, asyncOption = []byte{0x01}, []byte{0x02}, []byte{0x06}

	firstMemory, secondMemory    = []byte{0x03, 0}, []byte{0x03, 1}
	ownRealloc, otherRealloc     = []byte{0x04, 0}, []byte{0x04, 1}
	adaptersRealloc, futureThing = []byte{0x04, 2}, []byte{0x55}
)

func lowerWith(options ...[]byte) []byte {
	return section(sectionCanon, vector(append([]byte{canonLower, 0, 0}, vector(options...)...)))
}

func liftWith(options ...[]byte) []byte {
	return section(sectionCanon, vector(slices.Concat([]byte{canonLift, 0, 0}, vector(options...), []byte{0})))
}

// withOptions returns a component with instances of an auxiliary module and the main one, and with more sections.
func withOptions(sections ...[]byte) []byte {
	alias := func(kind, instance byte, name string) []byte {
		return aliasOf(append([]byte{byte(sortCore), kind, 0x01, instance}, named(name)...)...)
	}
	return componentOf(
		section(sectionModule, coreOf(nil)), section(sectionModule, coreOf(nil, "run")),
		section(sectionCoreInstance, vector([]byte{0, 0, 0}, []byte{1, 0}, []byte{0, 1, 0})),
		alias(coreMemory, 2, memoryName), alias(coreMemory, 0, memoryName),
		alias(coreFunc, 2, reallocName), alias(coreFunc, 2, "arena"), alias(coreFunc, 0, "cabi_import_realloc"),
		typesOf(takesNothing), slices.Concat(sections...))
}

func TestOtherABIsAreRefused(t *testing.T) {
	h := openHost(t, Config{})
	module := readComponent(t, "current-module.wasm")
	const header = "wit-component-encoding\x04"
	withEncoding := func(e string) []byte { return bytes.Replace(module, []byte(header+"\x00"), []byte(header+e), 1) }
	for what, c := range map[string]struct {
		binary []byte
		says   string // "": accepted
	}{
		"the usual options":       {withOptions(lowerWith([]byte{0}, firstMemory, ownRealloc), liftWith(firstMemory, ownRealloc)), ""},
		"an adapter's allocator":  {withOptions(lowerWith(firstMemory, adaptersRealloc)), ""},
		"a module with UTF-8":     {module, ""},
		"an import with UTF-16":   {withOptions(lowerWith(), lowerWith(firstMemory, utf16Option)), "uses UTF-16 instead of UTF-8"},
		"an import with Latin-1":  {withOptions(lowerWith(latin1Option)), "uses latin1+utf16 instead of UTF-8"},
		"an export with UTF-16":   {withOptions(liftWith(utf16Option)), "uses UTF-16"},
		"a nested component":      {withOptions(section(sectionComponent, componentOf(section(sectionComponent, componentOf(lowerWith(utf16Option)))))), "uses UTF-16"},
		"a module with UTF-16":    {withEncoding("\x01"), "uses UTF-16"},
		"a module with Latin-1":   {withEncoding("\x02"), "uses latin1+utf16"},
		"another module's memory": {withOptions(lowerWith(secondMemory)), "another memory"},
		"another allocator":       {withOptions(liftWith(firstMemory, otherRealloc)), `allocates with "arena"`},
		"an asynchronous import":  {withOptions(lowerWith(asyncOption)), "asynchronous"},
		"an unknown option":       {withOptions(lowerWith(futureThing)), "option 0x55 is unknown"},
		"an unknown definition":   {withOptions(section(sectionCanon, vector([]byte{0x99}))), "definition 0x99 is unknown"},
	} {
		g, err := h.Compile(t.Context(), c.binary)
		if err == nil {
			g.Close(t.Context())
		}
		_, inspected := h.Inspect(t.Context(), c.binary)
		for _, err := range []error{err, inspected} {
			if (err == nil) != (c.says == "") || err != nil && (!strings.Contains(err.Error(), c.says) || !strings.Contains(err.Error(), otherHost)) {
				t.Errorf("%s: got %v, want %q", what, err, c.says)
			}
		}
	}
}
