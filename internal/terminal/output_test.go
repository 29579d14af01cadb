package terminal

import (
	"strings"
	"testing"
)

func TestResultsAreTextOrJSON(t *testing.T) {
	rows := [][]string{{"NAME"}, {"a"}}
	for _, c := range []struct {
		asJSON bool
		want   string
	}{
		{false, "2 keys\nNAME\na\n"},
		{true, "{\"keys\":2}\n[]\n"}, // a list without elements is no null
	} {
		var out strings.Builder
		term := &Terminal{Out: &Output{Writer: &out}, AsJSON: c.asJSON}
		if err := term.Result(map[string]int{"keys": 2}, "%s\n", Count(2, "key", "keys")); err != nil {
			t.Fatal(err)
		}
		if err := term.ResultTable([]string(nil), rows); err != nil {
			t.Fatal(err)
		}
		if out.String() != c.want {
			t.Errorf("as JSON %t: got %q, want %q", c.asJSON, &out, c.want)
		}
	}
}

func TestCommandsArePrintedAsUsersCanTypeThem(t *testing.T) {
	var out strings.Builder
	(&Output{Writer: &out, Typed: "bin/manykv"}).Printf("'manykv up' starts a cluster of %s\n", "manykv")
	if want := "'bin/manykv up' starts a cluster of manykv\n"; out.String() != want {
		t.Errorf("got %q, want %q", &out, want)
	}
}
