package wasi

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/tetratelabs/wazero/api"

	"github.com/manykv/manykv/internal/testkit"
)

// Both clocks of an instance repeat their last readings while it has paused them.
func TestPausedClocks(t *testing.T) {
	pause := forwarded{preview1, "adapter_monotonic_clock_set_paused", oneWord, nil}
	get := forwarded{preview1, "clock_time_get", []api.ValueType{i32, i64, i32}, oneWord}
	synctest.Test(t, func(t *testing.T) {
		g := newScriptedGuest(t, Config{}, Process{}, pause, get)
		read := func() (readings [2]time.Duration) {
			for id := range readings { // wall, monotonic
				g.do(get, id, 0, resultAt)
				ns, _ := g.memory.ReadUint64Le(resultAt)
				readings[id] = time.Duration(ns)
			}
			return readings
		}
		g.do(pause, 1) // before the first reading
		first := read()
		if want := time.Duration(time.Now().UnixNano()); first[0] != want {
			t.Errorf("the wall clock reads %d, want %d", first[0], want)
		}
		for _, step := range []struct {
			paused  int
			elapsed time.Duration
		}{{1, 0}, {0, 2 * time.Second}, {1, 2 * time.Second}, {0, 4 * time.Second}} {
			time.Sleep(time.Second)
			g.do(pause, step.paused)
			if got, want := read(), [2]time.Duration{first[0] + step.elapsed, first[1] + step.elapsed}; got != want {
				t.Errorf("%+v: got %d, want %d", step, got, want)
			}
		}
	})
}

// componentize-go builds every component as a library, so a program's runtime starts in _initialize too.
func TestProgramOfAComponentIsInitialized(t *testing.T) {
	m := moduleWriter{memory: true}
	m.export(initializeName, coreFunc, m.define(m.typeOf(nil, nil), body([]byte{opI32Const, 0, opI32Const, 1, 0x36, 2, 0})))      // store 1
	m.export("wasi:cli/run@0.2.0#run", coreFunc, m.define(m.typeOf(nil, oneWord), body([]byte{opI32Const, 0, 0x28, 2, 0, 0x45}))) // fail if it is 0
	testkit.Must(t, compile(t, openHost(t, Config{}), m.bytes()).Run(t.Context(), Process{}))
}
