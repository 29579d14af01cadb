package wasi

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/tetratelabs/wazero/api"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
)

const (
	onSetName    = "wasi:keyvalue/watcher@0.2.0-draft2#on-set"
	onDeleteName = "wasi:keyvalue/watcher@0.2.0-draft2#on-delete"

	// Addresses at which a counting guest counts the calls of its exports, and those of their post-return functions.
	callsAt, postReturnsAt = 0, 4
	// returnedAt is the result of its exports that have one. The memory there is zero: an empty string.
	returnedAt = 16
	// scratchAt is the result of its cabi_realloc.
	scratchAt = 1024
)

// countingGuest writes a guest whose exports count their calls.
type countingGuest struct{ moduleWriter }

func addOne(at byte) []byte {
	return []byte{opI32Const, at, opI32Const, at, 0x28, 2, 0, opI32Const, 1, 0x6a, 0x36, 2, 0} // load, add, store
}

// add exports a function that runs code and returns result, if there is one. Its post-return function traps unless it
// receives that result.
func (m *countingGuest) add(name string, params int, code []byte, result ...byte) {
	code, post := slices.Concat(addOne(callsAt), code), addOne(postReturnsAt)
	for _, r := range result {
		code = append(code, opI32Const, r)
		post = append(post, opLocalGet, 0, opI32Const, r, 0x47, opIf, formEmpty, opUnreachable, opEnd) // i32.ne
	}
	m.export(name, coreFunc, m.define(m.typeOf(words(params), words(len(result))), body(code)))
	m.export(postReturn+name, coreFunc, m.define(m.typeOf(words(len(result)), nil), body(post)))
}

func (m *countingGuest) compile(t *testing.T) *Guest {
	m.export(reallocName, coreFunc, m.define(m.typeOf(reallocParams, oneWord), body(appendS32([]byte{opI32Const}, scratchAt))))
	m.memory = true
	m.export(memoryName, coreMemory, 0)
	return compile(t, openHost(t, Config{}), m.bytes())
}

func TestEveryExportIsFollowedByItsPostReturn(t *testing.T) {
	var m countingGuest
	m.importFunc("wasi:http/types@0.2.0", "[constructor]fields", m.typeOf(nil, oneWord))
	m.add("nothing", 0, nil)
	m.add("text", 0, nil, returnedAt)
	m.add("wasi:cli/run@0.2.0#run", 0, nil, 0)
	m.add("wasi:http/incoming-handler@0.2.0#handle", 2, nil)
	m.add(onSetName, 5, nil)
	m.add(onDeleteName, 3, nil)
	g, ctx := m.compile(t), t.Context()
	invoke := func(name string, returns Returns) func(*Instance) error {
		return func(in *Instance) error {
			_, err := in.Invoke(ctx, name, returns)
			return err
		}
	}
	for name, call := range map[string]func(*Instance) error{
		"no result": invoke("nothing", ReturnsKnown),
		"a string":  invoke("text", ReturnsString),
		"an error": func(in *Instance) error {
			in.memory.WriteByte(returnedAt, 1)
			err := invoke("text", ReturnsResult)(in)
			if _, failed := errors.AsType[*Failed](err); !failed {
				t.Errorf("got %v, want the guest's error", err)
			}
			return nil
		},
		"run":       func(in *Instance) error { return in.Start(ctx) },
		"on-set":    func(in *Instance) error { return in.Tell(ctx, "", &kv.Event{Kind: kv.EventSet}) },
		"on-delete": func(in *Instance) error { return in.Tell(ctx, "", &kv.Event{Kind: kv.EventDelete}) },
		"handle": func(in *Instance) error {
			in.Answer(ctx, httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "/", nil)) // fails for lack of a response
			return nil
		},
	} {
		in, err := g.Instantiate(ctx, Process{Open: NewMemory(kv.Limits{}).Open})
		testkit.Must(t, err)
		err = call(in)
		if calls, posts := readWord(in, callsAt), readWord(in, postReturnsAt); err != nil || calls != 1 || posts != 1 {
			t.Errorf("%s: got %d calls, %d of post-return and %v, want one of each", name, calls, posts, err)
		}
		testkit.Must(t, in.Close(ctx))
	}
}

func TestWatcherRenewsInstancesThatKeepHandles(t *testing.T) {
	const keyBytes = 4096
	// The guest imports these functions, in this order.
	dropBucket := []byte{opLocalGet, 0, opCall, 0}
	newFields := []byte{opCall, 1, 0x1a} // drop
	newCas := []byte{opLocalGet, 0, opLocalGet, 1, opLocalGet, 2, opI32Const, returnedAt, opCall, 2}
	imports := []forwarded{
		{draft2.module("store"), "[resource-drop]bucket", oneWord, nil},
		{"wasi:http/types@0.2.0", "[constructor]fields", nil, oneWord},
		{draft2.module("atomics"), "[static]cas.new", []api.ValueType{i32, i32, i32, i32}, nil},
	}
	for _, c := range []struct {
		name           string
		code           []byte
		key            string
		changes, after int // the last instance receives the last `after` changes
	}{
		{"drops everything", dropBucket, "k", maxHandles/2 + 7, maxHandles/2 + 7},
		{"keeps buckets", nil, "k", maxHandles + 7, 7},
		{"keeps handles of WASI", slices.Concat(dropBucket, newFields), "k", 10_007, 7},
		{"keeps long keys", slices.Concat(newCas, dropBucket), strings.Repeat("k", keyBytes), maxHeldKeys/keyBytes + 7, 7},
	} {
		t.Run(c.name, func(t *testing.T) {
			var m countingGuest
			for _, f := range imports {
				m.importFunc(f.module, f.name, m.typeOf(f.params, f.results))
			}
			m.add(onSetName, 5, nil)
			m.add(onDeleteName, 3, c.code)
			w, err := m.compile(t).NewWatcher(t.Context(), Process{
				Open:         NewMemory(kv.Limits{}).Open,
				LimitReached: func(limit, _ string) { t.Errorf("the guest reached the limit of %s", limit) },
			})
			testkit.Must(t, err)
			defer func() { testkit.Must(t, w.Close(t.Context())) }()
			first := w.in
			for range c.changes {
				testkit.Must(t, w.Tell(t.Context(), "", &kv.Event{Kind: kv.EventDelete, Key: c.key}))
			}
			if got := int(readWord(w.in, callsAt)); got != c.after {
				t.Errorf("the last instance received %d of %d changes, want %d", got, c.changes, c.after)
			}
			if first != w.in && !first.closed.Load() {
				t.Error("a replaced instance is still open")
			}
		})
	}
}

func TestOnlyAnInitialResetIsIgnored(t *testing.T) {
	var m countingGuest
	m.add(onSetName, 5, nil)
	m.add(onDeleteName, 3, nil)
	ctx := t.Context()
	w, err := m.compile(t).NewWatcher(ctx, Process{Open: NewMemory(kv.Limits{}).Open})
	testkit.Must(t, err)
	defer func() { testkit.Must(t, w.Close(ctx)) }()
	testkit.Must(t, w.Tell(ctx, "", &kv.Event{Kind: kv.EventReset, Initial: true}))
	testkit.Must(t, w.Tell(ctx, "", &kv.Event{Kind: kv.EventReady}))
	if err := w.Tell(ctx, "", &kv.Event{Kind: kv.EventReset}); !errors.Is(err, kv.ErrConflict) {
		t.Errorf("got %v for a later reset, want kv.ErrConflict", err)
	}
}
