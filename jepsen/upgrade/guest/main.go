//go:build wasip1

package main

import (
	"errors"
	"fmt"
	"os"

	"github.com/manykv/manykv/wasi/guest"
)

func main() {
	if err := use(); err != nil {
		fmt.Fprintln(os.Stderr, "guest:", err)
		os.Exit(1)
	}
	fmt.Print("Content-Type: text/plain\r\n\r\nall is right\n")
}

//go:wasmexport hello
func hello() uint32 { return guest.ReturnString("hello") }

//go:wasmexport check
func check() uint32 { return guest.ReturnResult("all is right", use()) }

func use() error {
	if _, err := guest.Open("forbidden"); !errors.Is(err, guest.ErrAccessDenied) {
		return fmt.Errorf("what is forbidden is opened with: %v", err)
	}
	if _, err := guest.Open("unknown"); !errors.Is(err, guest.ErrNoSuchStore) {
		return fmt.Errorf("what there is not is opened with: %v", err)
	}
	b, err := guest.Open("")
	if err != nil {
		return err
	}
	defer b.Close()
	if err := b.SetMany([]guest.Pair{{Key: "guest/a", Value: []byte("1")}, {Key: "guest/b", Value: []byte("2")}}); err != nil {
		return err
	}
	pairs, err := b.GetMany([]string{"guest/b", "none", "guest/a"})
	if err != nil {
		return err
	}
	if pairs[0] == nil || string(pairs[0].Value) != "2" || pairs[1] != nil || pairs[2] == nil {
		return fmt.Errorf("%v, want b=2, none, a=1", pairs)
	}
	if err := errors.Join(b.DeleteMany([]string{"guest/a"}), b.Set("guest/c", nil), b.Delete("guest/c")); err != nil {
		return err
	}
	if there, err := b.Exists("guest/a"); there || err != nil {
		return fmt.Errorf("a deleted key is there (%v), or: %v", there, err)
	}
	if err := swap(b); err != nil {
		return fmt.Errorf("swap: %w", err)
	}
	return list(b)
}

func swap(b *guest.Bucket) error {
	if _, err := b.Increment("guest/count", 1); err != nil {
		return err
	}
	cas, err := b.CAS("guest/count")
	if err != nil {
		return err
	}
	if _, found, err := cas.Current(); !found || err != nil {
		return fmt.Errorf("a counter is not there, or: %v", err)
	}
	if _, err := b.Increment("guest/count", 1); err != nil {
		return err
	}
	var conflict *guest.ConflictError
	if err := cas.Swap([]byte("0")); !errors.As(err, &conflict) {
		return fmt.Errorf("of a key that was written meanwhile fails with: %v", err)
	}
	return conflict.CAS.Swap([]byte("0"))
}

func list(b *guest.Bucket) error {
	listed := make(map[string]bool)
	for key, err := range b.All() {
		if err != nil {
			return err
		}
		listed[key] = true
	}
	if !listed["guest/b"] || listed["guest/a"] {
		return fmt.Errorf("listed: %v", listed)
	}
	_, _, err := b.ListKeys("")
	return err
}
