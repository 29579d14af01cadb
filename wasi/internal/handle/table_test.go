package handle

import (
	"slices"
	"testing"
)

func TestTable(t *testing.T) {
	var table Table[string]
	const maxHandles = 2
	a, b := table.Add("a", maxHandles), table.Add("b", maxHandles)
	if a != 1 || b != 2 || table.Add("c", maxHandles) != 0 {
		t.Fatalf("handles %d and %d, want 1 and 2 and no third", a, b)
	}
	for _, wrong := range []uint32{0, 3, 1 << 31} {
		if table.Get(wrong) != nil {
			t.Errorf("handle %d was never given, but has a resource", wrong)
		}
	}
	table.Remove(a)
	if table.Get(a) != nil || *table.Get(b) != "b" {
		t.Error("not exactly the removed handle is closed")
	}
	if again := table.Add("d", maxHandles); again != a {
		t.Errorf("handle %d, want %d to be used again", again, a)
	}
	var all []string
	for _, resource := range table.All() {
		all = append(all, *resource)
	}
	if want := []string{"d", "b"}; !slices.Equal(all, want) {
		t.Errorf("open are %q, want %q", all, want)
	}
}
