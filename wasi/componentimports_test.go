package wasi

import (
	"bytes"
	"errors"
	"os"
	"slices"
	"testing"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
)

// A guest that was built from wit/draft2 gets the current get-many, as a component and as a core module with its world.
func TestGuestsOfTheCurrentWIT(t *testing.T) {
	h, ctx := openHost(t, Config{}), t.Context()
	b := NewMemory(kv.Limits{}).Bucket("")
	testkit.Must(t, b.Set(ctx, "key", []byte("stored")))
	for _, file := range []string{"current.wasm", "current-module.wasm"} {
		in, err := compile(t, h, readComponent(t, file)).Instantiate(ctx, Process{Open: granted(b)})
		testkit.Must(t, err)
		testkit.Must(t, in.Tell(ctx, "", &kv.Event{Kind: kv.EventSet, Key: "key"}))
		if text, err := in.Invoke(ctx, "last", ReturnsString); err != nil || text != "stored" {
			t.Errorf("%s: got %q and %v, want the stored value", file, text, err)
		}
		testkit.Must(t, in.Close(ctx))
	}
}

// The conformance guest was built from the original draft2, whose get-many has another layout.
func TestGuestsOfTheOriginalWIT(t *testing.T) {
	binary, err := os.ReadFile("../examples/conformance/draft2.wasm")
	testkit.Must(t, err)
	c, err := unwrap(binary)
	testkit.Must(t, err)
	const want = "conformance/hello/c = three\nconformance/hello/nothing is not there\n" +
		"conformance/hello/a = one\nconformance/hello/b = two\n"
	h := openHost(t, Config{})
	for name, binary := range map[string][]byte{"component": binary, "core module without a world": c.core} {
		g := compile(t, h, binary)
		text, err := g.Invoke(t.Context(), Process{Open: NewMemory(kv.Limits{}).Open}, "hello", ReturnsString)
		if err != nil || text != want || !slices.Equal(g.dialects, []dialect{draft2}) {
			t.Errorf("%s: got %q and %v in the dialects %v, want %q in the original draft2", name, text, err, g.dialects, want)
		}
	}
}

func TestNamedImports(t *testing.T) {
	for _, cfg := range []Config{{}, {TrapUnknownImports: true}} {
		h := openHost(t, cfg)
		for _, file := range []string{"named.wasm", "named-module.wasm"} {
			store := NewMemory(kv.Limits{})
			from, to := store.Bucket("from"), store.Bucket("to")
			testkit.Must(t, from.Set(t.Context(), "key", []byte("value")))
			p := Process{Open: Fixed(map[string]Grant{"from": {Bucket: from}, "to": {Bucket: to}})}
			text, err := compile(t, h, readComponent(t, file)).Invoke(t.Context(), p, "copy", ReturnsString)
			testkit.Must(t, err)
			copied, _, err := to.Get(t.Context(), "key")
			if err != nil || text != "value" || string(copied) != "value" {
				t.Errorf("%s: read %q and wrote %q, %v; want the value", file, text, copied, err)
			}
		}
	}
}

func TestANamedImportOfAnUnknownInterface(t *testing.T) {
	binary := bytes.ReplaceAll(readComponent(t, "named.wasm"), []byte("keyvalue/batch"), []byte("keyvalue/other"))
	_, err := openHost(t, Config{}).Compile(t.Context(), binary)
	missing, ok := errors.AsType[*ImportError](err)
	if want := []string{"wasi:keyvalue/other@0.2.0-draft2"}; !ok || !slices.Equal(missing.Interfaces, want) {
		t.Errorf("got %v, want an error that names %v", err, want)
	}
}
