package check

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// Operations for histories below, in which times are small numbers.

// during returns an operation on the key "k" that is called and returns at these times. The functions below give it a
// kind and a result.
func during(call, end int64) Operation { return Operation{Key: "k", Call: call, Return: end} }

func set(op Operation, value string) Operation {
	op.Kind, op.Value = Set, value
	return op
}

func del(op Operation) Operation {
	op.Kind = Delete
	return op
}

func got(op Operation, value string) Operation {
	op.Kind = Get
	op.Found, op.Value = true, value
	return op
}

func none(op Operation) Operation {
	op.Kind = Get
	return op
}

func exists(op Operation, found bool) Operation {
	op.Kind, op.Found = Exists, found
	return op
}

func swap(op Operation, expect, value string) Operation {
	op.Kind, op.Value = Swap, value
	op.Found, op.Expect = expect != "", expect
	return op
}

func conflict(op Operation, expect string) Operation {
	op = swap(op, expect, "unused")
	op.Kind = Conflict
	return op
}

func inc(op Operation, delta int64, sum string) Operation {
	op.Kind = Increment
	op.Delta, op.Value = delta, sum
	return op
}

func TestCheck(t *testing.T) {
	for _, c := range []struct {
		name    string
		history []Operation
		right   bool
	}{
		{"nothing happened", nil, true},
		{"a fresh key is absent", []Operation{
			none(during(1, 2)), exists(during(3, 4), false), set(during(5, 6), "a"), got(during(7, 8), "a"), exists(during(9, 10), true),
		}, true},
		{"a read during a write may see either value", []Operation{
			set(during(1, 2), "a"), set(during(3, 9), "b"), got(during(4, 5), "a"), got(during(6, 7), "b"),
		}, true},
		{"overlapping writes may be applied in either order", []Operation{
			set(during(1, 9), "a"), set(during(2, 8), "b"), got(during(10, 11), "a"),
		}, true},
		{"an unknown write is applied late", []Operation{
			set(during(1, Never), "a"), none(during(2, 3)), set(during(4, 5), "b"), got(during(6, 7), "b"), got(during(8, 9), "a"),
		}, true},
		{"an unknown write is never applied", []Operation{
			set(during(1, 2), "a"), del(during(3, Never)), got(during(4, 5), "a"), exists(during(6, 7), true),
		}, true},
		{"an unknown delete is applied late", []Operation{
			set(during(1, 2), "a"), del(during(3, Never)), got(during(4, 5), "a"), none(during(6, 7)),
		}, true},

		{"a swap of the current value", []Operation{
			set(during(1, 2), "a"), swap(during(3, 4), "a", "b"), got(during(5, 6), "b"),
		}, true},
		{"a swap of an absent value", []Operation{swap(during(1, 2), "", "b"), got(during(3, 4), "b")}, true},
		{"a conflict", []Operation{
			set(during(1, 2), "a"), set(during(3, 4), "b"), conflict(during(5, 6), "a"), got(during(7, 8), "b"),
		}, true},
		{"an unknown swap may have failed with a conflict", []Operation{
			set(during(1, 2), "a"), swap(during(3, Never), "a", "b"), set(during(4, 5), "c"), got(during(6, 7), "c"), got(during(8, 9), "c"),
		}, true},
		{"increments", []Operation{
			inc(during(1, 2), 5, "5"), inc(during(3, Never), -2, ""), inc(during(4, 5), 1, "4"), got(during(6, 7), "4"),
		}, true},

		{"a swap of another value", []Operation{set(during(1, 2), "a"), set(during(3, 4), "b"), swap(during(5, 6), "a", "c")}, false},
		{"a conflict although the value matches", []Operation{set(during(1, 2), "a"), conflict(during(3, 4), "a")}, false},
		{"an increment applied twice", []Operation{inc(during(1, 2), 5, "5"), inc(during(3, 4), 1, "7")}, false},
		{"a lost increment", []Operation{inc(during(1, 2), 5, "5"), inc(during(3, 4), 1, "1")}, false},
		{"an unknown swap of a value that was never written", []Operation{
			set(during(1, 2), "a"), swap(during(3, Never), "z", "b"), got(during(4, 5), "b"),
		}, false},

		{"a stale read", []Operation{set(during(1, 2), "a"), set(during(3, 4), "b"), got(during(5, 6), "a")}, false},
		{"reads go backwards during a write", []Operation{
			set(during(1, 2), "a"), set(during(3, 20), "b"), got(during(4, 5), "b"), got(during(6, 7), "a"),
		}, false},
		{"a lost write", []Operation{set(during(1, 2), "a"), none(during(3, 4))}, false},
		{"a lost write that only exists detects", []Operation{set(during(1, 2), "a"), exists(during(3, 4), false)}, false},
		{"a lost delete", []Operation{set(during(1, 2), "a"), del(during(3, 4)), got(during(5, 6), "a")}, false},
		{"a resurrected delete", []Operation{
			set(during(1, 2), "a"), del(during(3, 4)), none(during(5, 6)), got(during(7, 8), "a"),
		}, false},
		{"a write applied twice", []Operation{
			set(during(1, 2), "a"), set(during(3, 4), "b"), got(during(5, 6), "b"), got(during(7, 8), "a"),
		}, false},
		{"an unknown write applied twice", []Operation{
			set(during(1, Never), "a"), got(during(2, 3), "a"), set(during(4, 5), "b"), got(during(6, 7), "b"), got(during(8, 9), "a"), set(during(10, 11), "c"), got(during(12, 13), "a"),
		}, false},
		{"an unknown write undone", []Operation{
			set(during(1, 2), "a"), set(during(3, Never), "b"), got(during(4, 5), "b"), got(during(6, 7), "a"),
		}, false},
		{"a write seen before its call", []Operation{got(during(1, 2), "a"), set(during(3, 4), "a")}, false},
		{"a value that was never written", []Operation{set(during(1, 2), "a"), got(during(3, 4), "z")}, false},
		{"a write reported as not applied is read", []Operation{set(during(1, 2), "a"), got(during(3, 4), "dropped")}, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			v := Linearizable(c.history)
			if len(v.Undecided) != 0 {
				t.Fatalf("undecided: %q", v.Undecided)
			}
			if right := v.Err() == nil; right != c.right {
				t.Errorf("linearizable: %v (%v), want %v", right, v.Err(), c.right)
			}
		})
	}
}

// Each key is checked separately, because batches are not atomic.
func TestCheckNamesTheBrokenKey(t *testing.T) {
	history := []Operation{
		{Kind: Set, Key: "a", Value: "1", Call: 1, Return: 2, Batch: 1},
		{Kind: Set, Key: "b", Value: "1", Call: 1, Return: 2, Batch: 1},
		{Kind: Get, Key: "a", Value: "1", Found: true, Call: 3, Return: 4, Batch: 2},
		{Kind: Get, Key: "b", Call: 3, Return: 4, Batch: 2},
	}
	v := Linearizable(history)
	if v.Keys != 2 || v.Operations != 4 || !slices.Equal(v.Broken, []string{"b"}) || v.Err() == nil {
		t.Errorf("got %+v, %v; want only key b broken", v, v.Err())
	}
	picture := filepath.Join(t.TempDir(), "b.html")
	if err := visualize(history, "b", picture); err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(picture)
	if err != nil || !strings.Contains(string(text), "get → none") {
		t.Errorf("the picture lacks the operation get → none: %d bytes, %v", len(text), err)
	}
}

func TestCheckWithoutTimeFails(t *testing.T) {
	history := []Operation{set(during(1, 2), "a"), got(during(3, 4), "a")}
	v := checkWithin(history, time.Minute, 0)
	if !slices.Equal(v.Undecided, []string{"k"}) || v.Err() == nil {
		t.Errorf("got %+v, %v; want key k undecided, and an error", v, v.Err())
	}
}

func TestHistoryLines(t *testing.T) {
	h := NewHistory()
	h.Add([]Operation{{Kind: Set, Key: "k", Value: "v", Call: 7, Return: Never, Process: 3, Via: "n1", Why: "lost"}})
	h.Add([]Operation{{Kind: Get, Key: "k", Call: 5, Return: 6, Via: "leaders"}})
	var b strings.Builder
	if err := writeLines(&b, h.Operations()); err != nil {
		t.Fatal(err)
	}
	want := `{"call":5,"return":6,"process":0,"batch":2,"via":"leaders","kind":"get","key":"k"}
{"call":7,"return":9223372036854775807,"process":3,"batch":1,"via":"n1","kind":"set","key":"k","value":"v","why":"lost"}
`
	if b.String() != want {
		t.Errorf("got\n%swant\n%s", b.String(), want)
	}
	read, err := readLines(strings.NewReader(want))
	if err != nil || !slices.Equal(read, h.Operations()) {
		t.Errorf("ReadLines returned %v, %v, want %v", read, err, h.Operations())
	}
}

func TestVersions(t *testing.T) {
	at := func(kind Kind, value string, version uint64) Operation {
		return Operation{Kind: kind, Key: "k", Found: true, Value: value, Version: version, Return: 1}
	}
	for _, c := range []struct {
		name    string
		history []Operation
		right   bool
	}{
		{"consistent", []Operation{at(Swap, "a", 5), at(Get, "a", 5), at(Get, "b", 7)}, true},
		{"one value, two versions", []Operation{at(Swap, "a", 5), at(Get, "a", 6)}, false},
		{"one version, two values", []Operation{at(Get, "a", 5), at(Get, "b", 5)}, false},
	} {
		if err := Versions(c.history); (err == nil) != c.right {
			t.Errorf("%s: got error %v, want valid: %v", c.name, err, c.right)
		}
	}
}
