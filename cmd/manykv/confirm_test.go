package main

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/manykv/manykv/internal/exitcode"
	"github.com/manykv/manykv/internal/terminal"
)

func TestAPersonConfirmsWithTheWord(t *testing.T) {
	for _, c := range []struct {
		typed string
		want  bool
	}{
		{"files\n", true}, {" files \n", true}, {"files", true}, {"\nfiles\n", true}, {"y\n", false}, {"\n", false}, {"", false}, {"no\nfiles\n", false},
	} {
		p, stdout, stderr := newProgram(c.typed)
		p.CanAsk = true
		err := p.Confirm(t.Context(), "This deletes it.", "files")
		if (err == nil) != c.want || err != nil && !errors.Is(err, terminal.ErrDeclined) {
			t.Errorf("%q: got %v, want %t", c.typed, err, c.want)
		}
		if stdout.Len() > 0 || !strings.HasPrefix(stderr.String(), "This deletes it.\nType files to confirm, or anything else to cancel:\n") {
			t.Errorf("got %q and %q, want the question on standard error", stdout, stderr)
		}
	}
}

func TestAQuestionEndsWithTheProgram(t *testing.T) {
	p, _, _ := newProgram("")
	typed, typing := io.Pipe() // no input
	defer typing.Close()
	p.In, p.CanAsk = typed, true
	ctx, stop := context.WithCancelCause(t.Context())
	interrupted := errors.New("interrupted")
	stop(interrupted)
	if err := p.Confirm(ctx, "This deletes it.", "files"); !errors.Is(err, terminal.ErrDeclined) || !errors.Is(err, interrupted) {
		t.Errorf("got %v, want %v because of %v", err, terminal.ErrDeclined, interrupted)
	}
}

func TestWhereNobodyCanBeAskedTheFlagIsNamed(t *testing.T) {
	p, _, stderr := newProgram("files\n")
	err := p.Confirm(t.Context(), "This deletes it.", "files")
	if exit, ok := errors.AsType[exitcode.Exit](err); !ok || exit.Code != exitcode.Misused || !strings.Contains(exit.Error(), "--yes") || stderr.Len() > 0 {
		t.Errorf("got %v and %q, want wrong use that names --yes, and no question", err, stderr)
	}
}
