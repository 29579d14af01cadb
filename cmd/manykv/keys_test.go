package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"pgregory.net/rapid"

	"github.com/manykv/manykv/cmd/internal/transfer/transfertest"
	"github.com/manykv/manykv/internal/exitcode"
	"github.com/manykv/manykv/internal/records"
	"github.com/manykv/manykv/kv"
)

// oddKeys cannot be written verbatim on a line, or would be ambiguous.
var oddKeys = []string{"", "a\nb", "\r", `"quoted"`, `"`, "\x00\x1b[2J", "<&>\t", `\n`, " blank ", "ü"}

func TestAListingIsReadAgainWhateverKeysHold(t *testing.T) {
	want := append(transfertest.Keys(3*transfertest.PageKeys), oddKeys...)
	for _, json := range []bool{false, true} {
		p, stdout, stderr := newProgram("")
		p.AsJSON = json
		if err := listKeys(t.Context(), p.Terminal, transfertest.New(want...), transfertest.HashOf, &keysOptions{}); err != nil {
			t.Fatal(err)
		}
		var got []string
		for key, err := range records.Keys(strings.NewReader(stdout.String()), records.Options{}) {
			if err != nil {
				t.Fatal(err)
			}
			got = append(got, key)
		}
		if !slices.IsSortedFunc(got, func(a, b string) int { return cmp.Compare(transfertest.HashOf(a), transfertest.HashOf(b)) }) {
			t.Errorf("got %q, want the order of hashes", got)
		}
		slices.Sort(got)
		slices.Sort(want)
		if !slices.Equal(got, want) || stderr.Len() > 0 {
			t.Errorf("got %q and the words %q, want %q and none", got, stderr, want)
		}
	}
}

// TestAListingGoesOnWhereItsLimitEndedIt: no key is lost or duplicated.
func TestAListingGoesOnWhereItsLimitEndedIt(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		want := transfertest.Keys(rapid.IntRange(0, 4*transfertest.PageKeys).Draw(rt, "keys"))
		m := transfertest.New(want...)
		var got []string
		for o := (keysOptions{}); ; {
			o.limit = rapid.Uint64Range(1, 3*transfertest.PageKeys).Draw(rt, "limit")
			p, stdout, stderr := newProgram("")
			if err := listKeys(t.Context(), p.Terminal, m, transfertest.HashOf, &o); err != nil {
				rt.Fatal(err)
			}
			keys := strings.Fields(stdout.String())
			if uint64(len(keys)) > o.limit {
				rt.Fatalf("got %d keys, want at most %d", len(keys), o.limit)
			}
			got = append(got, keys...)
			if stderr.Len() == 0 {
				break
			}
			if n, err := fmt.Sscanf(stderr.String(), "continue with --cursor %d\n", &o.cursor); n != 1 || uint64(len(keys)) != o.limit {
				rt.Fatalf("got %d keys of %d and %q, %v, want the cursor", len(keys), o.limit, stderr, err)
			}
		}
		slices.Sort(got)
		slices.Sort(want)
		if !slices.Equal(got, want) {
			rt.Fatalf("got %q, want %q", got, want)
		}
	})
}

func TestAListingThatFailsSaysWhereToGoOn(t *testing.T) {
	const attempts = 6
	synctest.Test(t, func(t *testing.T) {
		m := transfertest.New(transfertest.Keys(5 * transfertest.PageKeys)...)
		m.Before = func(call, _ int) error {
			if call > 2 {
				return kv.ErrUnavailable
			}
			return nil
		}
		p, stdout, _ := newProgram("")
		err := listKeys(t.Context(), p.Terminal, m, transfertest.HashOf, &keysOptions{})
		h, ok := errors.AsType[exitcode.Hinted](err)
		if !ok || !errors.Is(err, kv.ErrUnavailable) {
			t.Fatalf("got %v, want %v with a hint", err, kv.ErrUnavailable)
		}
		if m.Calls != 2+attempts {
			t.Errorf("got %d calls, want the last tried %d times", m.Calls, attempts)
		}
		var o keysOptions
		if n, err := fmt.Sscanf(h.Hint, "continue with --cursor %d", &o.cursor); n != 1 {
			t.Fatalf("got the hint %q, %v", h.Hint, err)
		}
		m.Before = nil
		if err := listKeys(t.Context(), p.Terminal, m, transfertest.HashOf, &o); err != nil || strings.Count(stdout.String(), "\n") != 5*transfertest.PageKeys {
			t.Errorf("got %v and %d lines, want %d in both listings", err, strings.Count(stdout.String(), "\n"), 5*transfertest.PageKeys)
		}
	})
}

func TestAListingEndsWithTheProgram(t *testing.T) {
	ctx, stop := context.WithCancelCause(t.Context())
	interrupted := errors.New("interrupted")
	m := transfertest.New(transfertest.Keys(5 * transfertest.PageKeys)...)
	m.Before = func(call, _ int) error {
		if call == 1 {
			return nil
		}
		stop(interrupted)
		return ctx.Err()
	}
	p, stdout, _ := newProgram("")
	err := listKeys(ctx, p.Terminal, m, transfertest.HashOf, &keysOptions{})
	h, ok := errors.AsType[exitcode.Hinted](err)
	if !errors.Is(err, interrupted) || !ok || !strings.HasPrefix(h.Hint, "continue with --cursor ") || strings.Count(stdout.String(), "\n") != transfertest.PageKeys {
		t.Errorf("got %v and\n%s\nwant a page, %v, and the cursor", err, stdout, interrupted)
	}
}

func TestAListingFailsWhenItCannotPrint(t *testing.T) {
	p := printsTo(brokenPipe{})
	if err := listKeys(t.Context(), p.Terminal, transfertest.New("k"), transfertest.HashOf, &keysOptions{}); !errors.Is(err, errBrokenPipe) {
		t.Errorf("got %v, want %v", err, errBrokenPipe)
	}
}
