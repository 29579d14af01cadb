package wasi

import (
	"slices"
	"strings"
	"testing"

	"github.com/tetratelabs/wazero/experimental/sys"

	"github.com/manykv/manykv/internal/testkit"
)

// growing returns a module with one page, whose functions ask for more and trap if the result is not as expected.
func growing() []byte {
	const opI32Ne = 0x47
	grow := func(pages, want int32) []byte {
		code := append(appendS32([]byte{opI32Const}, pages), opMemoryGrow, 0, opI32Const)
		return append(appendS32(code, want), opI32Ne, opIf, formEmpty, opUnreachable, opEnd)
	}
	m := moduleWriter{memory: true}
	for name, code := range map[string][]byte{
		"fits":     grow(15, 1),
		"recovers": slices.Concat(grow(100, -1), grow(1, 1)),
		"fails":    grow(16, 1),
	} {
		m.export(name, coreFunc, m.define(m.typeOf(nil, nil), body(code)))
	}
	return m.bytes()
}

func TestMemoryLimitNamesItself(t *testing.T) {
	const limit = "1 MiB of memory for an instance"
	g := compile(t, openHost(t, Config{MemoryBytes: 1 << 20}), growing())
	for name, want := range map[string][]string{"fits": nil, "recovers": {limit, "MemoryBytes"}, "fails": {limit, "MemoryBytes"}} {
		var got []string
		p := Process{LimitReached: func(limit, setting string) { got = append(got, limit, setting) }}
		_, err := g.Invoke(t.Context(), p, name, ReturnsKnown)
		if !slices.Equal(got, want) || (err != nil) != (name == "fails") || err != nil && !strings.Contains(err.Error(), limit) {
			t.Errorf("%s: got the limits %q and the error %v, want %q", name, got, err, want)
		}
	}
}

func TestLimitOfOpenFilesNamesItself(t *testing.T) {
	var got []string
	in, err := compile(t, openHost(t, Config{}), growing()).Instantiate(t.Context(), Process{
		Dirs:         []Dir{{Host: t.TempDir()}},
		LimitReached: func(limit, _ string) { got = append(got, limit) },
	})
	testkit.Must(t, err)
	defer func() { testkit.Must(t, in.Close(t.Context())) }()
	for range 1002 {
		if file, errno := in.dirs[0].FS.OpenFile(".", sys.O_RDONLY, 0); errno == 0 {
			t.Cleanup(func() { _ = file.Close() })
		}
	}
	if want := []string{"1000 open files of an instance in one directory"}; !slices.Equal(got, want) {
		t.Errorf("got the limits %q, want %q", got, want)
	}
}

// JavaScript guests open a bucket for each key, and drop the handles much later.
func TestManyOpensFit(t *testing.T) {
	in := hostileInstance(t)
	for range 10_000 {
		testkit.Must(t, openDefault(t, in))
	}
	if in.bytes(resultAt) != 0 {
		t.Error("a handle was refused")
	}
}

func TestKeysOfCasHandlesAreBounded(t *testing.T) {
	var limits []string
	in := &Instance{limits: limitReporter{to: func(limit, _ string) { limits = append(limits, limit) }}}
	cas := resource{kind: resourceCas, swap: swap{key: strings.Repeat("k", 2048)}}
	const fit = maxHeldKeys / 2048
	for range fit {
		in.handles.put(cas)
	}
	for range 2 {
		if err := (&call{in: in}).own(cas); err == nil || len(limits) != 1 {
			t.Errorf("got %v and the limits %q, want an error and one limit", err, limits)
		}
	}
	_, err := in.handles.take(1, resourceCas)
	testkit.Must(t, err)
	if !in.handles.roomForKey(cas.swap.key) {
		t.Error("a dropped handle still counts")
	}
}
