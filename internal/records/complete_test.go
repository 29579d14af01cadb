package records

import (
	"strings"
	"testing"
)

func TestCompleteRefusesSignsOfMissingInput(t *testing.T) {
	const page = `{"header":{"cluster_id":1,"member_id":2,"revision":1,"raft_term":2},"kvs":[{"key":"YQ==","value":"MQ=="}]`
	for _, c := range []struct {
		format          Format
		input, remedied string
	}{
		{CSV, "key,value,ttl\na,1,9\nb,2", "key,value,ttl\na,1,9\nb,2\n"},
		{CSV, "key,value,expires,manykv_encoding\na,1,,\nb,2,,", "key,value,expires,manykv_encoding\na,1,,\nb,2,,\n"},
		{Properties, "a=1\nb=2\\", "a=1\nb=2"},
		{"", page + `,"count":5}`, page + "}"},
		{"", page + `,"more":true,"count":5}` + "\n" + page + `,"count":1}`, page + "}\n" + page + "}"},
	} {
		read := func(input string, complete bool) (warning string, err error) {
			o := Options{Format: c.format, Complete: complete, Warn: func(text string) { warning = text }}
			for _, err = range Pairs(strings.NewReader(input), o) {
			}
			return warning, err
		}
		warning, err := read(c.input, false)
		if warning == "" || err != nil {
			t.Errorf("%q: got the warning %q and %v, want only a warning", c.input, warning, err)
		}
		if _, err := read(c.input, true); err == nil || !strings.HasPrefix(err.Error(), warning+"; if nothing is missing") {
			t.Errorf("%q: got %v, want the error %q with a remedy", c.input, err, warning)
		}
		if _, err := read(c.remedied, true); err != nil {
			t.Errorf("%q: got %v, want no error", c.remedied, err)
		}
	}
}
