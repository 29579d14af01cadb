package records

import (
	"fmt"
	"strings"
	"testing"
)

func TestARowThatLacksACellOfAllOthersIsRefused(t *testing.T) {
	full, o := strings.Repeat("a,x,1\n", minFullRows), Options{KeyColumn: "id", ValueColumn: "price"}
	for _, rest := range []string{"b,y\n", "b,y\nc,z,3\n"} {
		text := "id,name,price\n" + full + rest
		_, _, err := pairsOf(strings.NewReader(text), o)
		if says := fmt.Sprint(err); !strings.HasPrefix(says, "line 22: ") || !strings.HasSuffix(says, "use --accept truncated") {
			t.Errorf("%q: got %v, want a truncated row in line 22", rest, err)
		}
		accepting := o
		accepting.Accept = []Sign{Truncated}
		if got, _, err := pairsOf(strings.NewReader(text), accepting); !strings.Contains(got, "|b=|") || err != nil {
			t.Errorf("%q, accepted: got %q, %v, want an empty value of b", rest, got, err)
		}
	}
	// Excel omits the separators of an optional column in some rows.
	if got, _, err := pairsOf(strings.NewReader("id,name,price\nc,z,\n"+full+"b,y\n"), o); !strings.HasSuffix(got, "|b=|") || err != nil {
		t.Errorf("an optional column: got %q, %v, want an empty value of b", got, err)
	}
}

func TestNoFlagIsOfferedForACutRowWithoutAPair(t *testing.T) {
	for _, text := range []string{"id,name,price\na,x,1\nb", "name,price,id\nx,1,a\ny,2"} {
		_, _, err := pairsOf(strings.NewReader(text), Options{KeyColumn: "id"})
		if says := fmt.Sprint(err); !strings.HasPrefix(says, "line 3: the file is truncated") || strings.Contains(says, "--accept") {
			t.Errorf("%q: got %v, want a truncated file, and no flag", text, err)
		}
	}
}

func TestAnOpenQuoteMayBeACut(t *testing.T) {
	_, _, err := pairsOf(strings.NewReader("key,value\na,\"x, y"), Options{})
	if says := fmt.Sprint(err); !strings.HasPrefix(says, "line 2: ") || !strings.Contains(says, "may be truncated") {
		t.Errorf("got %v, want a file that may be truncated in line 2", err)
	}
}
