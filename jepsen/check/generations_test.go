package check

import (
	"strings"
	"testing"
)

func TestGenerations(t *testing.T) {
	const stale, torn = "earlier contents", "no whole generation"
	contents := map[string]map[string]string{"old": {"a": "1", "b": "1", "c": "1"}, "new": {"a": "2", "b": "2"}}
	// A slow read has begun before the first step. Only the last step may fail.
	for _, c := range []struct{ name, steps, want string }{
		{"either during a switch", "begin new; read a,b 1,1; read a,b,c 2,2,", ""},
		{"a read that overlaps a switch", "begin new; end; slow a 1", ""},
		{"an undo", "begin new; end; begin old; read a 2; read a 1", ""},
		{"a slow read does not prove an undo", "begin new; end; begin old; slow a 1; read a 2", ""},
		{"old after another read", "begin new; read a 2; read b 1", stale},
		{"old after a key has gone", "begin new; read c ; read b 1", stale},
		{"old after the switch", "begin new; end; read a 1", stale},
		{"old after a slow read", "begin new; end; slow a 1; read a 1", stale},
		{"new after an undo", "begin new; end; begin old; read a 1; read a 2", stale},
		{"new before its switch", "read a 2", torn},
		{"a mixture", "begin new; read a,b 1,2", torn},
		{"a key that should have gone", "begin new; read a,c 2,1", torn},
		{"a missing key", "begin new; read a,b 2,", torn},
		{"a short answer", "read a,b 1", torn},
	} {
		t.Run(c.name, func(t *testing.T) {
			var g Generations
			g.Begin(contents["old"])
			var err error
			for step := range strings.SplitSeq(c.steps, "; ") {
				if err != nil {
					t.Fatalf("before %q: %v", step, err)
				}
				words := strings.Split(step, " ")
				switch words[0] {
				case "begin":
					g.Begin(contents[words[1]])
				case "end":
					g.End()
				case "read":
					err = g.Read(g.Floor(), strings.Split(words[1], ","), strings.Split(words[2], ","))
				case "slow":
					err = g.Read(0, words[1:2], words[2:])
				}
			}
			if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
				t.Errorf("got %v, want %q", err, c.want)
			}
		})
	}
}
