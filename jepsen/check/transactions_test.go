package check

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/manykv/manykv/internal/testkit"
)

// parseStep reads "CLIENT CALL RETURN [watched] [applied] COMMAND KEY[=VALUE]... [→ REPLY...]; COMMAND ...", in which
// RETURN may be "never".
func parseStep(t *testing.T, line string) Step {
	t.Helper()
	number := func(word string) int64 {
		if word == "never" {
			return Never
		}
		n, err := strconv.ParseInt(word, 10, 64)
		testkit.Must(t, err)
		return n
	}
	head := strings.SplitN(line, " ", 4)
	s := Step{Client: int(number(head[0])), Call: number(head[1]), Return: number(head[2])}
	commands := head[3]
	commands, s.Watched = strings.CutPrefix(commands, "watched ")
	commands, s.Unanswered = strings.CutPrefix(commands, "applied ")
	s.Unanswered = s.Unanswered || s.Return == Never
	for text := range strings.SplitSeq(commands, "; ") {
		text, reply, _ := strings.Cut(text, " → ")
		words := strings.Fields(text)
		c := Command{Name: words[0], Reply: "OK"}
		for _, word := range words[1:] {
			c.Keys = append(c.Keys, int(word[0]-'a'))
			if _, value, found := strings.Cut(word, "="); found {
				c.Values = append(c.Values, value)
			}
		}
		var values []any
		for word := range strings.FieldsSeq(reply) {
			values = append(values, map[bool]any{true: word}[word != "nil"])
		}
		switch {
		case reply == "":
		case strings.HasPrefix(reply, "ERR"):
			c.Reply = Refusal(reply)
		case c.Name == "MGET":
			c.Reply = values
		case c.Name == "GET":
			c.Reply = values[0]
		default:
			c.Reply = number(reply)
		}
		s.Commands = append(s.Commands, c)
	}
	return s
}

func TestSerializable(t *testing.T) {
	const mixed = "0 1 2 MSET a=1 b=1 | 1 1 2 MSET a=2 b=2 | "
	const watch = "0 1 2 WATCH a | "
	// Each row has a history that must be accepted, and a similar one that must be rejected.
	for name, c := range map[string]struct{ common, right, wrong string }{
		"a lasting mixture":       {mixed, "2 3 4 MGET a b → 1 1", "2 3 4 MGET a b → 1 2"},
		"half of a write":         {"0 1 4 MSET a=1 b=1 | ", "1 2 3 MGET a b → nil nil", "1 2 3 MGET a b → 1 nil"},
		"half of a delete":        {"0 1 2 MSET a=1 b=1 | 0 3 6 DEL a b → 2 | ", "1 4 5 EXISTS a b → 2", "1 4 5 EXISTS a b → 1"},
		"half of a rename":        {"0 1 2 SET a=1 | 0 3 6 RENAME a b | ", "1 4 5 MGET a b → nil 1", "1 4 5 MGET a b → 1 1"},
		"a rename of nothing":     {"", "0 1 2 RENAME a b → ERR no such key", "0 1 2 RENAME a b"},
		"two winners":             {"0 1 2 MSETNX a=1 b=1 → 1 | ", "1 1 2 MSETNX b=2 c=2 → 0", "1 1 2 MSETNX b=2 c=2 → 1"},
		"write skew":              {"0 1 2 GET a → nil; SET b=1 | ", "1 1 2 GET b → 1; SET a=2", "1 1 2 GET b → nil; SET a=2"},
		"a lost update":           {"0 1 2 INCR a → 1 | ", "1 1 2 INCR a → 2", "1 1 2 INCR a → 1"},
		"an increment of text":    {"0 1 2 SET a=x | ", "0 3 4 INCR a → " + string(NotInteger), "0 3 4 INCR a → 1"},
		"a stale read":            {"0 1 3 SET a=1 | ", "1 2 4 GET a → nil", "1 4 5 GET a → nil"},
		"writes out of order":     {"0 1 4 SET a=1 | 0 1 4 SET b=1 | ", "1 2 3 MGET a b → 1 nil", "1 2 3 MGET a b → nil 1"},
		"reads out of order":      {"0 1 4 MSET a=1 b=1 | ", "1 2 3 GET a → nil | 1 2 3 GET b → 1", "1 2 3 GET a → 1 | 1 2 3 GET b → nil"},
		"a read after a write":    {"0 1 2 SET a=1 | 0 1 2 GET b → nil | 1 1 2 SET b=1 | ", "1 1 2 GET a → 1", "1 1 2 GET a → nil"},
		"a watched key is set":    {watch, "1 3 4 SET b=1 | 0 5 6 watched SET c=1", "1 3 4 SET a=1 | 0 5 6 watched SET c=1"},
		"a watched key returns":   {watch, "1 3 4 DEL a → 0 | 0 5 6 watched SET c=1", "1 3 4 SET a=1 | 1 3 4 DEL a → 1 | 0 5 6 watched SET c=1"},
		"a second WATCH":          {watch + "1 3 4 SET a=1 | ", "0 5 6 WATCH a | 0 7 8 watched SET c=1", "0 7 8 watched SET c=1"},
		"an unknown EXEC":         {watch + "1 3 4 SET a=1 | 0 5 never watched SET b=1 | ", "1 6 7 GET b → nil", "1 6 7 GET b → 1"},
		"half of an unknown one":  {"0 1 never MSET a=1 b=1 | 1 2 3 MGET a b → nil nil | ", "1 4 5 MGET a b → 1 1", "1 4 5 MGET a b → 1 nil"},
		"an unknown one twice":    {"0 1 never INCR a | ", "1 2 3 GET a → 1", "1 2 3 GET a → 2"},
		"an applied one is lost":  {"0 1 2 applied MSET a=1 b=1 | ", "1 3 4 MGET a b → 1 1", "1 3 4 MGET a b → nil nil"},
		"an unknown one is early": {"0 1 4 SET a=1 | 0 1 never SET b=1 | ", "1 2 3 MGET a b → 1 1", "1 2 3 MGET a b → nil 1"},
		"an unknown one is late": {
			"0 1 never SET a=1 | ",
			"0 1 2 GET b → nil | 1 3 4 GET a → nil | 1 5 6 GET a → 1", "0 1 2 SET b=1 | 1 3 4 GET a → nil | 1 5 6 GET a → 1",
		},
		"unknown ones swap": {
			"0 1 never SET a=1 | 0 1 never SET b=1 | 1 2 3 MGET a b → nil 1 | ", "1 4 5 MGET a b → nil 1", "1 4 5 MGET a b → 1 1",
		},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			check := func(history string) error {
				g := &Group{Name: "group"}
				for line := range strings.SplitSeq(c.common+history, " | ") {
					g.Steps = append(g.Steps, parseStep(t, line))
				}
				return Serializable([]*Group{g}, dir)
			}
			testkit.Must(t, check(c.right))
			if err := check(c.wrong); err == nil || !strings.Contains(err.Error(), "1 are not strictly serializable") {
				t.Fatalf("%s: got error %v, want a rejection", c.wrong, err)
			}
			_, err := os.Stat(filepath.Join(dir, "group.html"))
			testkit.Must(t, err)
		})
	}
}
