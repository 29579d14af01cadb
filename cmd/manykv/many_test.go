package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/manykv/manykv/cmd/internal/transfer"
	"github.com/manykv/manykv/cmd/internal/transfer/transfertest"
	"github.com/manykv/manykv/kv"
)

func TestTheSummaryIsPrintedAsJSONAlsoOfAFailure(t *testing.T) {
	failure := errors.New("line 2: nonsense")
	p, stdout, _ := newProgram("")
	p.AsJSON = true
	err := reportTally(p.Terminal, &transfer.Tally{Calls: 1, Applied: 2}, failure, setKeys)
	if want := `{"calls":1,"applied":2,"not_applied":0,"unknown":0}` + "\n"; stdout.String() != want || !errors.Is(err, failure) {
		t.Errorf("got %s, %v, want %s, %v", stdout, err, want, failure)
	}
}

func TestASummaryCountsInItsNumber(t *testing.T) {
	for _, c := range []struct {
		t    transfer.Tally
		done func(*transfer.Tally) string
		want string
	}{
		{transfer.Tally{Calls: 1, Applied: 1}, setKeys, "set 1 pair in 1 call\n"},
		{transfer.Tally{Calls: 3, Applied: 2001}, setKeys, "set 2001 pairs in 3 calls\n"},
		{transfer.Tally{Calls: 1, Applied: 1, Found: new(1)}, deletedKeys, "deleted 1 key in 1 call\n"},
		{transfer.Tally{Calls: 2, Applied: 1002, Found: new(1)}, deletedKeys, "deleted 1 of 1002 keys in 2 calls: the others did not exist\n"},
		{transfer.Tally{Calls: 1, Applied: 2}, deletedKeys, "deleted all that existed of 2 keys in 1 call\n"},
	} {
		p, stdout, _ := newProgram("")
		if err := reportTally(p.Terminal, &c.t, nil, c.done); err != nil || stdout.String() != c.want {
			t.Errorf("got %q, %v, want %q", stdout, err, c.want)
		}
	}
}

func TestGetManyPrintsALineForEveryKeyInOrder(t *testing.T) {
	m := transfertest.New()
	m.Values["a"], m.Values["b"] = []byte("text"), []byte{0xff}
	p, stdout, _ := newProgram("b\nnone\na\nb\n")
	if err := printMany(t.Context(), p.Out, linesOf(m, false), keyArgs([]string{"-"}, p.In, "")); err != nil {
		t.Fatal(err)
	}
	b := `{"key":"b","value_base64":"/w=="}` + "\n"
	if want := b + "null\n" + `{"key":"a","value":"text"}` + "\n" + b; stdout.String() != want {
		t.Errorf("got\n%s\nwant\n%s", stdout, want)
	}
}

func TestGetManyFailsWhenItCannotPrint(t *testing.T) {
	p := printsTo(brokenPipe{})
	if err := printMany(t.Context(), p.Out, linesOf(transfertest.New(), false), transfer.Each([]string{"a"})); !errors.Is(err, errBrokenPipe) {
		t.Errorf("got %v, want %v", err, errBrokenPipe)
	}
}

func TestAValueOnStandardInputIsBounded(t *testing.T) {
	maxBytes := kv.Limits{}.WithDefaults().ValueBytes
	if value, err := valueArg("-", bytes.NewReader(make([]byte, maxBytes))); err != nil || len(value) != maxBytes {
		t.Errorf("got %d bytes, %v, want %d", len(value), err, maxBytes)
	}
	in := &endless{}
	if _, err := fileValue("-", in); !errors.Is(err, kv.ErrTooLarge) || in.read > 2*maxBytes {
		t.Errorf("got %v after %d bytes, want %v after little more than %d", err, in.read, kv.ErrTooLarge, maxBytes)
	}
}

func TestTheFirstErrorOfReadingKeysEndsGetMany(t *testing.T) {
	m := transfertest.New()
	m.Before = func(int, int) error { return context.DeadlineExceeded }
	p, stdout, _ := newProgram("")
	if err := printMany(t.Context(), p.Out, linesOf(m, false), transfer.Each([]string{"a"})); !errors.Is(err, context.DeadlineExceeded) || stdout.Len() > 0 {
		t.Errorf("got %v and %q, want %v and nothing", err, stdout, context.DeadlineExceeded)
	}
}

func TestAFailureCountsAllKeysAndNamesTheFirst(t *testing.T) {
	failed := transfer.Tally{Calls: 2, Applied: 1002, NotApplied: 1, Unknown: 997, Concerned: []transfer.Concerned{{Key: "k1001", Outcome: "not applied"}, {Key: "k1003", Outcome: "unknown"}}}
	cause := fmt.Errorf("%w: no leader", kv.ErrUnknown)
	p, stdout, stderr := newProgram("")
	err := reportTally(p.Terminal, &failed, &kv.BatchError{Op: "delete-many", Err: cause}, deletedKeys)
	want := "2000 keys in 2 calls: 1002 applied, 1 not applied, 997 unknown; the rest of the input was not sent: outcome unknown: no leader"
	if err == nil || err.Error() != want || stdout.Len() > 0 {
		t.Errorf("got %v and %q, want %s and nothing", err, stdout, want)
	}
	if want := "  not applied: \"k1001\"\n  unknown: \"k1003\"\n  and 996 more\n"; stderr.String() != want {
		t.Errorf("got\n%s\nwant the first keys concerned and how many more", stderr)
	}
}

// endless is an input without end.
type endless struct{ read int }

func (e *endless) Read(b []byte) (int, error) {
	e.read += len(b)
	return len(b), nil
}
