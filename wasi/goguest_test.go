package wasi

import (
	"bytes"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
)

// buildGo compiles a Go program of this module for WebAssembly.
func buildGo(t *testing.T, folder string, flags ...string) []byte {
	t.Helper()
	if testing.Short() {
		t.Skip("compiles a Go program")
	}
	out := filepath.Join(t.TempDir(), "guest.wasm")
	args := append([]string{"build", "-o", out}, flags...)
	testkit.UsesSources(t)
	cmd := exec.CommandContext(t.Context(), "go", append(args, folder)...)
	cmd.Env = append(os.Environ(), "GOOS=wasip1", "GOARCH=wasm")
	if text, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("go build %s: %v\n%s", folder, err, text)
	}
	binary, err := os.ReadFile(out)
	testkit.Must(t, err)
	return binary
}

// The tests of a Go program that uses package guest pass on both backends.
func TestGoGuest(t *testing.T) {
	binary := buildGo(t, "./testdata/goguest")
	g := compile(t, openHost(t, Config{}), binary)
	for backend, bucket := range backends(t) {
		t.Run(backend, func(t *testing.T) {
			b := bucket("go")
			testkit.Must(t, b.SetMany(t.Context(), []kv.Pair{{Key: "someone else's", Value: []byte("v")}, {Key: "conformance-go/left", Value: nil}}))
			var stdout, stderr bytes.Buffer
			err := g.Run(t.Context(), Process{Open: granted(b), Args: []string{"goguest"}, Stdout: &stdout, Stderr: &stderr})
			if err != nil || !strings.HasSuffix(stdout.String(), " checks passed\n") || stderr.Len() > 0 {
				t.Fatalf("%v\n%s%s", err, &stdout, &stderr)
			}
			t.Log(strings.TrimSpace(stdout.String()))
			if keys, _, err := b.ListKeys(t.Context(), 0); err != nil || !slices.Equal(keys, []string{"someone else's"}) {
				t.Errorf("the guest left %q, %v; want what is not its own", keys, err)
			}
		})
	}
	t.Run("it says what is wrong", func(t *testing.T) {
		var stderr bytes.Buffer
		err := g.Run(t.Context(), Process{Open: granted(dropping{NewMemory(kv.Limits{}).Bucket("go")}), Stderr: &stderr})
		exit, ok := errors.AsType[*ExitError](err)
		if !ok || exit.Code != 1 || !strings.Contains(stderr.String(), "get-many: place 1 is") {
			t.Errorf("%v\n%s", err, &stderr)
		}
	})
}

// A module without _start is initialised before its functions are invoked.
func TestGoFunctions(t *testing.T) {
	binary := buildGo(t, "./testdata/goguest", "-buildmode=c-shared")
	g := compile(t, openHost(t, Config{}), binary)
	in, err := g.Instantiate(t.Context(), Process{Open: granted(NewMemory(kv.Limits{}).Bucket("go"))})
	testkit.Must(t, err)
	defer func() { testkit.Must(t, in.Close(t.Context())) }()
	for _, want := range []string{"hello 1, <nil>", "hello 2, <nil>"} {
		if text, err := in.Invoke(t.Context(), "hello", ReturnsString); err != nil || text != want {
			t.Errorf("%q, %v; want %q", text, err, want)
		}
	}
	if text, err := in.Invoke(t.Context(), "succeed", ReturnsResult); err != nil || text != "fine" {
		t.Errorf("succeed: %q, %v", text, err)
	}
	var failed *Failed
	if _, err := in.Invoke(t.Context(), "fail", ReturnsResult); !errors.As(err, &failed) || failed.Text != "as asked" {
		t.Errorf("fail: %v", err)
	}
	if _, err := in.Invoke(t.Context(), "hello", ReturnsKnown); !errors.Is(err, kv.ErrInvalid) {
		t.Errorf("a core module does not say what hello returns: %v", err)
	}
}

// A guest that exports wasi:keyvalue/watcher is called for changes, with a handle to the bucket.
func TestGoWatcher(t *testing.T) {
	t.Parallel()
	binary := buildGo(t, "./testdata/goguest", "-buildmode=c-shared")
	g := compile(t, openHost(t, Config{}), binary)
	if !g.Watches() {
		t.Fatal("the guest does not watch")
	}
	b := NewMemory(kv.Limits{}).Bucket("go")
	in, err := g.Instantiate(t.Context(), Process{Open: granted(b)})
	testkit.Must(t, err)
	defer func() { testkit.Must(t, in.Close(t.Context())) }()
	large := bytes.Repeat([]byte("v"), 1<<20)
	for range 2000 { // more than the maximum number of handles
		testkit.Must(t, in.Tell(t.Context(), "", &kv.Event{Kind: kv.EventSet, Key: "a", Value: []byte("1")}))
	}
	testkit.Must(t, in.Tell(t.Context(), "", &kv.Event{Kind: kv.EventSet, Key: "b", Value: large}))
	testkit.Must(t, in.Tell(t.Context(), "", &kv.Event{Kind: kv.EventSet}))
	testkit.Must(t, in.Tell(t.Context(), "", &kv.Event{Kind: kv.EventReset, Initial: true}))
	testkit.Must(t, in.Tell(t.Context(), "", &kv.Event{Kind: kv.EventDelete, Key: "a"}))
	pairs, err := b.GetMany(t.Context(), []string{"copy of a", "copy of b", "copy of "})
	if err != nil || pairs[0] != nil || pairs[1] == nil || !bytes.Equal(pairs[1].Value, large) || pairs[2] == nil || len(pairs[2].Value) > 0 {
		t.Errorf("the copies are %.100v, %v", pairs, err)
	}
}
