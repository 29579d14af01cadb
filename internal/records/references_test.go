package records

import (
	"strings"
	"testing"
)

func TestReferencesAreReadAsChosen(t *testing.T) {
	const laravel = "APP_NAME=Shop\nMAIL_NAME=\"${APP_NAME} \\${x}\"\nLITERAL='${APP_NAME}'\nVITE_NAME=${APP_NAME}-${LITERAL}\n"
	const spring = "app.name=Shop\napp.text=${app.name} for $5\n"
	for _, c := range []struct {
		as         References
		text, want string
		says       string
	}{
		{"", laravel, "1 APP_NAME=Shop", "line 2: MAIL_NAME: some programs expand '$': choose with --references expand or --references keep"},
		{KeepReferences, laravel, "1 APP_NAME=Shop|2 MAIL_NAME=${APP_NAME} ${x}|3 LITERAL=${APP_NAME}|4 VITE_NAME=${APP_NAME}-${LITERAL}", ""},
		{ExpandReferences, laravel, "1 APP_NAME=Shop|2 MAIL_NAME=Shop ${x}|3 LITERAL=${APP_NAME}|4 VITE_NAME=Shop-${APP_NAME}", ""},
		{"", spring, "1 app.name=Shop", "line 2: app.text: some programs expand '$'"},
		{KeepReferences, spring, "1 app.name=Shop|2 app.text=${app.name} for $5", ""},
		{ExpandReferences, spring, "1 app.name=Shop|2 app.text=Shop for $5", ""},
		{KeepReferences, "A=pa$$word\n", "1 A=pa$$word", ""},
		{ExpandReferences, "A=1\nA=2\nB=${A}\n", "1 A=1|2 A=2|3 B=2", ""},
		{ExpandReferences, "A=$HOME\n", "", `line 1: A: cannot expand "$HOME": want ${NAME}`},
		{ExpandReferences, "A=${B:-1}\n", "", `line 1: A: cannot expand "${B:-1}": want ${NAME}`},
		{ExpandReferences, "A=${B}\nB=1\n", "", "line 1: A: cannot expand ${B}: no earlier line has this name"},
	} {
		got, err := readWith(c.text, Options{References: c.as})
		if strings.Join(got, "|") != c.want || (err == nil) != (c.says == "") || err != nil && !strings.Contains(err.Error(), c.says) {
			t.Errorf("%q, %q: got %q, %v, want %q and an error with %q", c.as, c.text, got, err, c.want, c.says)
		}
	}
}

// TestKeysDoNotNeedReferences: commands that read keys have no flag for references in values.
func TestKeysDoNotNeedReferences(t *testing.T) {
	n := 0
	for key, err := range Keys(strings.NewReader("A=${B}\n"), Options{Format: Env}) {
		n++
		if key != "A" || err != nil {
			t.Errorf("got %q, %v, want A", key, err)
		}
	}
	if n != 1 {
		t.Errorf("got %d keys, want 1", n)
	}
}

// TestReferencesDoNotFillTheMemory: each line doubles the value of the one before.
func TestReferencesDoNotFillTheMemory(t *testing.T) {
	text := "A=0123456789\n" + strings.Repeat("A=${A}${A}\n", 40)
	_, err := readWith(text, Options{References: ExpandReferences})
	if err == nil || !strings.Contains(err.Error(), "too large") {
		t.Errorf("got %v, want a value that is too large", err)
	}
}
