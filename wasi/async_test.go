package wasi

import (
	"errors"
	"strings"
	"testing"

	"github.com/manykv/manykv/internal/testkit"
)

// asyncGuest returns a module that exports one function, which calls its import, if it has one.
func asyncGuest(module, name, export string) []byte {
	var m moduleWriter
	var code []byte
	if module != "" {
		m.importFunc(module, name, m.typeOf(nil, nil))
		code = []byte{opCall, 0}
	}
	m.export(export, coreFunc, m.define(m.typeOf(nil, nil), body(code)))
	return m.bytes()
}

func saysAsync(err error) bool {
	return err != nil && strings.Contains(err.Error(), "uses WASI 0.3") && strings.Contains(err.Error(), "build it for WASI 0.2")
}

// A guest whose exports are all asynchronous can never run, even with traps.
func TestAsyncExports(t *testing.T) {
	const handler = "[async-lift]wasi:http/handler@0.3.0#handle"
	for _, trap := range []bool{false, true} {
		h := openHost(t, Config{TrapUnknownImports: trap})
		for _, binary := range [][]byte{
			asyncGuest("[export]wasi:http/handler@0.3.0", "[task-return]handle", handler),
			asyncGuest("env", "unrelated", handler),
			asyncGuest("", "", "[callback][async-lift]greet"),
			componentOf(section(sectionModule, asyncGuest("", "", "wasi:cli/run@0.3.0-rc-2026-03-15#run"))),
		} {
			if _, err := h.Compile(t.Context(), binary); !saysAsync(err) {
				t.Errorf("traps %v, %q: %v", trap, binary, err)
			}
			report, err := h.Inspect(t.Context(), binary)
			testkit.Must(t, err)
			if !saysAsync(report.Problem) {
				t.Errorf("traps %v, %q: the report says %v", trap, binary, report.Problem)
			}
		}
	}
}

// With traps, a guest that has an ordinary export runs until it calls an asynchronous import.
func TestAsyncImports(t *testing.T) {
	strict := openHost(t, Config{})
	trapping := openHost(t, Config{TrapUnknownImports: true})
	for _, c := range []struct {
		module, name string
		async        bool
	}{
		{"wasi:clocks/monotonic-clock@0.3.0", "now", true},
		{"spin:key-value/key-value@3.0.0", "[async-lower][static]store.open", true},
		{"$root", "[waitable-set-new]", true},
		{"wasi:nn/graph@0.3.0", "load", false},
		{"wasi:http/types@0.30.0", "[method]fields.get", false},
	} {
		binary := asyncGuest(c.module, c.name, startName)
		_, err := strict.Compile(t.Context(), binary)
		if missing, ok := errors.AsType[*ImportError](err); !ok || missing.Async != c.async || saysAsync(err) != c.async {
			t.Errorf("%+v: %v", c, err)
		}
		if err := compile(t, trapping, binary).Run(t.Context(), Process{}); err == nil || saysAsync(err) != c.async {
			t.Errorf("%+v, with traps: %v", c, err)
		}
	}
}
