package wasi

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
)

var (
	spinOpen   = forwarded{"fermyon:spin/key-value@2.0.0", "[static]store.open", words(3), nil}
	spinDrop   = forwarded{spinOpen.module, "[resource-drop]store", words(1), nil}
	spinGet    = forwarded{spinOpen.module, "[method]store.get", words(4), nil}
	spinSet    = forwarded{spinOpen.module, "[method]store.set", words(6), nil}
	spinDelete = forwarded{spinOpen.module, "[method]store.delete", words(4), nil}
	spinExists = forwarded{spinOpen.module, "[method]store.exists", words(4), nil}
	spinKeys   = forwarded{spinOpen.module, "[method]store.get-keys", words(2), nil}
	plainOpen  = forwarded{draft2.module("store"), "open", words(3), nil}
)

// The cases of errors, as the WIT files number them.
const (
	spinTableFull    = 0
	spinNoSuchStore  = 1
	spinAccessDenied = 2
	spinOther        = 3
	plainNoSuchStore = 0 // of wasi:keyvalue
)

// newSpinGuest returns a guest that has opened b as firstHandle.
func newSpinGuest(t *testing.T, b Bucket) scriptedGuest {
	t.Helper()
	open := Fixed(map[string]Grant{"default": {Bucket: b}, "readonly": {Bucket: b, ReadOnly: true}}).Deny("forbidden")
	p := newScriptedGuest(t, Config{}, Process{Open: open}, spinOpen, spinDrop, spinGet, spinSet, spinDelete, spinExists, spinKeys, plainOpen)
	p.do(spinOpen, "default", resultAt)
	p.expectOK("open", firstHandle)
	return p
}

func TestSpinStore(t *testing.T) {
	b := NewMemory(kv.Limits{}).Bucket("b")
	p := newSpinGuest(t, b)
	p.do(spinSet, firstHandle, "k", "value", resultAt)
	if got, _, err := b.Get(t.Context(), "k"); err != nil || string(got) != "value" {
		t.Errorf("the bucket has %q, %v", got, err)
	}
	p.do(spinGet, firstHandle, "k", resultAt)
	p.expectOK("get", optionSome)
	if p.text(resultAt+8) != "value" {
		t.Errorf("get returned %q", p.text(resultAt+8))
	}
	p.do(spinExists, firstHandle, "k", resultAt)
	p.expectOK("exists", boolTrue)
	p.do(spinDelete, firstHandle, "k", resultAt)
	p.do(spinGet, firstHandle, "k", resultAt)
	p.expectOK("get after delete", optionNone)
	p.do(spinDrop, firstHandle)
	expectTrap(t, p.try(t.Context(), spinGet, firstHandle, "k", resultAt))
}

// The cases of Spin's error have other numbers than those of wasi:keyvalue, also within one guest.
func TestSpinStoreErrors(t *testing.T) {
	p := newSpinGuest(t, NewMemory(kv.Limits{}).Bucket("b"))
	p.do(spinOpen, "nothing", resultAt)
	p.expectError("no-such-store", spinNoSuchStore)
	p.do(plainOpen, "nothing", resultAt)
	p.expectError("no-such-store of wasi:keyvalue", plainNoSuchStore)
	p.do(spinOpen, "forbidden", resultAt)
	p.expectError("access-denied", spinAccessDenied)
	p.do(spinOpen, "readonly", resultAt)
	p.do(spinSet, firstHandle+1, "k", "v", resultAt)
	p.expectError("a write to a read-only bucket", spinAccessDenied)
	p.do(spinGet, firstHandle, strings.Repeat("k", 5000), resultAt)
	p.expectError("other", spinOther)
	if !strings.Contains(p.text(resultAt+8), "a key of 5000 bytes") {
		t.Errorf("the error is %q", p.text(resultAt+8))
	}
	for range maxHandles - 2 {
		p.handles.put(resource{kind: resourceBucket})
	}
	p.do(spinOpen, "default", resultAt)
	p.expectError("store-table-full", spinTableFull)
}

// paged is a bucket that lists the same keys on each of its pages.
type paged struct {
	Bucket
	pages uint64
	keys  []string
}

func (p paged) ListKeys(_ context.Context, cursor uint64) ([]string, uint64, error) {
	return p.keys, (cursor + 1) % p.pages, nil
}

func TestSpinGetKeys(t *testing.T) {
	b := NewMemory(kv.Limits{}).Bucket("b")
	var want []string
	for i := range 2500 { // several pages
		want = append(want, fmt.Sprintf("%04d", i))
		testkit.Must(t, b.Set(t.Context(), want[i], nil))
	}
	p := newSpinGuest(t, b)
	p.do(spinKeys, firstHandle, resultAt)
	if got := slices.Sorted(slices.Values(p.texts(1))); !slices.Equal(got, want) {
		t.Errorf("got %d keys, want %d", len(got), len(want))
	}
	for what, huge := range map[string]paged{
		"too many keys":  {pages: 101, keys: make([]string, 1000)},
		"too many bytes": {pages: 9000, keys: []string{strings.Repeat("k", 4000)}},
	} {
		p := newSpinGuest(t, huge)
		var reached string
		p.limits.to = func(limit, _ string) { reached = limit }
		p.do(spinKeys, firstHandle, resultAt)
		p.expectError(what, spinOther)
		if !strings.Contains(p.text(resultAt+8), "at most 100000 keys and 33554432 bytes") {
			t.Errorf("%s: the error is %q", what, p.text(resultAt+8))
		}
		if want := "100000 keys and 33554432 bytes in the result of get-keys"; reached != want {
			t.Errorf("%s: got the limit %q, want %q", what, reached, want)
		}
	}
}
