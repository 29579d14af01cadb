package client

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/manykv/manykv/kv"
)

func TestWriterFailureLastsUntilReplaced(t *testing.T) {
	t.Parallel()
	const unknown, notApplied = kv.OutcomeUnknown, kv.OutcomeNotApplied
	var fs writeFailures
	for i, step := range []struct {
		results []error      // of writes of one key
		want    []kv.Outcome // in the next report
	}{
		{[]error{kv.ErrNoSpace}, []kv.Outcome{notApplied}},
		{nil, []kv.Outcome{notApplied}},
		{[]error{kv.ErrUnknown}, []kv.Outcome{unknown}},
		{[]error{kv.ErrNoSpace, kv.ErrNoSpace}, []kv.Outcome{unknown, notApplied}},
		{[]error{nil}, nil},
		{[]error{kv.ErrUnknown, nil}, []kv.Outcome{unknown}},
		{nil, nil},
	} {
		for _, err := range step.results {
			fs.note(1, func(int) FailedWrite { return FailedWrite{Key: "k"} }, err)
		}
		var got []kv.Outcome
		if failed, ok := errors.AsType[*WriterError](fs.report()); ok {
			for _, f := range failed.Failed {
				got = append(got, f.Outcome)
			}
		}
		if !slices.Equal(got, step.want) {
			t.Errorf("step %d: got %v, want %v", i, got, step.want)
		}
	}
}

func TestWriterFailuresAreBounded(t *testing.T) {
	t.Parallel()
	var fs writeFailures
	write := func(from, to int, err error) {
		fs.note(to-from, func(i int) FailedWrite { return FailedWrite{Key: fmt.Sprint(from + i)} }, err)
	}
	const many = maxFailures + 5
	write(0, many, kv.ErrNoSpace)
	if err := fs.checkRoom(); !errors.Is(err, kv.ErrBusy) {
		t.Errorf("before the report: %v, want busy", err)
	}
	if fs.report() == nil || fs.report() == nil || fs.checkRoom() != nil {
		t.Error("want two reports, and then room for writes")
	}
	write(0, many, nil)
	if err := fs.report(); err != nil {
		t.Errorf("after repeating every write: %v", err)
	}

	write(0, many, kv.ErrNoSpace)
	fs.report()
	write(many, many+1, kv.ErrNoSpace)
	failed := fs.report().(*WriterError)
	if len(failed.Failed) != maxFailures+1 || failed.Omitted != 5 {
		t.Errorf("got %v, want %d listed and 5 omitted", failed, maxFailures+1)
	}
	write(5, many+1, nil)
	if err := fs.report(); !errors.Is(err, kv.ErrUnknown) {
		t.Errorf("after repeating only the listed writes: %v, want unknown", err)
	}
}
