package main

import (
	"fmt"
	"testing"

	"github.com/manykv/manykv/internal/exitcode"
	"github.com/manykv/manykv/internal/terminal"
	"github.com/manykv/manykv/kv"
)

func TestAFullDiskIsMentionedBeforeARetry(t *testing.T) {
	err := exitcode.Hint(fmt.Errorf("set 3 keys: %w", kv.ErrNoSpace), "run it again")
	c := &cli{Terminal: &terminal.Terminal{Err: new(terminal.Output)}}
	if got, want := c.hint(nil, err), makeRoom(err)+". Then: run it again"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
