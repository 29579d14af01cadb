package main

import (
	"encoding/json"
	"reflect"
	"strings"
	"testing"
	"unicode"

	"github.com/manykv/manykv/internal/terminal"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
)

func TestTopPrintsNamesAsText(t *testing.T) {
	const odd = "a\x1b[2J\u009b\x7f\n"
	row := []kv.Traffic{{Bucket: odd, Key: odd, User: odd, Reads: 1234.5, Writes: 0.3, Bytes: 2500}}
	top := kv.Top{Seconds: 10, Missing: []string{"n3"}, Buckets: row, Users: row, Keys: row, Values: []kv.LargeValue{{Bucket: odd, Key: odd, User: odd, Bytes: 8e6}}}
	var table, asJSON strings.Builder
	printTop(&terminal.Output{Writer: &table}, &top)
	testkit.Must(t, printTopJSON(&terminal.Output{Writer: &asJSON}, &top))
	if all := table.String() + asJSON.String(); strings.ContainsFunc(all, func(r rune) bool { return unicode.IsControl(r) && r != '\n' }) {
		t.Errorf("got control characters in %q", all)
	}
	words := strings.Join(strings.Fields(table.String()), " ")
	for _, want := range []string{`"a\x1b[2J\u009b\x7f\n" 1234 0.3 2.4 KiB`, "7.6 MiB", ": n3"} {
		if !strings.Contains(words, want) {
			t.Errorf("got\n%s\nwant %s", table.String(), want)
		}
	}
	var again kv.Top
	if err := json.Unmarshal([]byte(asJSON.String()), &again); err != nil || !reflect.DeepEqual(again, top) {
		t.Errorf("the JSON reads as %+v, %v, want %+v", again, err, top)
	}
}
