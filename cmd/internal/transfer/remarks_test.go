package transfer

import "testing"

func TestRemarksSayHowManyMoreThereAre(t *testing.T) {
	none := Remarks{}
	if got := none.list("file skipped", "files skipped"); got != "" {
		t.Errorf("got %q, want nothing", got)
	}
	some := Remarks{Count: 22, First: []Remark{{File: "0", Why: "why"}, {Key: "a\nb", Why: "why"}}}
	if got, want := some.list("file skipped", "files skipped"), "22 files skipped:\n  0: why\n  \"a\\nb\": why\n  and 20 more\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
